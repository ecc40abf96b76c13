"""Uses the live page of four validators as a person does: page.py URL TOKEN"""

import sys

from browser import chromium
from playwright.sync_api import expect

URL, TOKEN = sys.argv[1:]


def node(page, number, state=""):
    return page.get_by_role("button", name=f"validator-{number}, validator, {state}")


def click(page, button, *nodes):
    for number in nodes:
        node(page, number).click()
    page.get_by_role("button", name=button, exact=True).click()


def done(page, command):
    expect(page.locator("#command")).to_contain_text(f"netsplit {command} -t ")


def a_change_needs_the_token(page):
    page.goto(URL)
    expect(page.locator("#health")).to_have_text("Live")
    expect(page.get_by_role("button", name="Heal all")).to_be_disabled()
    page.goto(f"{URL}#token=wrong")
    click(page, "Heal all")
    expect(page.locator("#result")).to_contain_text("needs the current token")
    page.goto(f"{URL}#token={TOKEN}")
    expect(page).to_have_url(URL)


def cuts_stop_finality_until_they_are_healed(page):
    # Votes go around a single cut.
    for a, b in [(0, 2), (0, 3), (1, 2), (1, 3)]:
        click(page, "Cut link", a, b)
        done(page, f"cut validator-{a} validator-{b}")
    expect(page.locator("#yaml")).to_contain_text("cut: {from: [validator-1], to: [validator-3]}")
    expect(page.locator("#health")).to_have_text("Stalled")
    height = page.locator("#height").inner_text()
    expect(page.locator("#events")).to_contain_text(f"stalled at height {height}")
    click(page, "Heal all")
    done(page, "heal")
    expect(page.locator("#health")).to_have_text("Live")
    assert int(page.locator("#height").inner_text()) > int(height)


def a_split_cuts_each_link_between_its_sides(page):
    click(page, "Split off", 0, 1)
    done(page, "split validator-0,validator-1 validator-2,validator-3")
    for pair, state in [((0, 2), "cut"), ((0, 3), "cut"), ((1, 2), "cut"), ((1, 3), "cut"), ((0, 1), "open"), ((2, 3), "open")]:
        for number in pair:
            node(page, number).click()
        expect(page.locator("#selection")).to_contain_text(f": {state}")
        page.keyboard.press("Escape")
    click(page, "Heal all")
    done(page, "heal")


def the_keyboard_alone_pauses_a_node(page):
    page.reload()
    expect(node(page, 0)).to_be_visible()
    # Past the theme's button to the nodes; then past "Clear selection" and "Split off".
    for key in ["Tab", "Tab", "ArrowRight", "Space", "Tab", "Tab", "Tab", "Enter"]:
        page.keyboard.press(key)
    done(page, "pause validator-1")
    expect(node(page, 1, "paused")).to_be_focused()


def a_phone_kills_and_restarts(page):
    page.set_viewport_size({"width": 360, "height": 740})
    click(page, "Kill", 2)
    done(page, "kill validator-2")
    expect(node(page, 2, "down")).to_be_visible()
    click(page, "Restart", 2)
    expect(page.locator("#result")).to_contain_text("heal it first")
    expect(page.locator("#command")).to_be_hidden()
    page.keyboard.press("Escape")
    click(page, "Restart", 3)
    expect(page.locator("#events")).to_contain_text("restarted: validator-3")
    expect(page.locator("#command")).to_contain_text("netsplit restart validator-3")
    assert page.evaluate("document.documentElement.scrollWidth") <= 360


def a_link_is_slowed(page):
    for number in (0, 3):
        node(page, number).click()
    page.get_by_label("latency").fill("soon")
    click(page, "Slow link")
    expect(page.locator("#result")).to_contain_text("soon")
    page.get_by_label("latency").fill("200ms")
    click(page, "Slow link")
    done(page, "link validator-0 validator-3 --latency 200ms")


with chromium() as browser:
    tab = browser.new_page(reduced_motion="reduce")
    problems = []
    tab.on("pageerror", lambda error: problems.append(error))
    tab.on("console", lambda line: "Content Security Policy" in line.text and problems.append(line.text))
    try:
        a_change_needs_the_token(tab)
        cuts_stop_finality_until_they_are_healed(tab)
        a_split_cuts_each_link_between_its_sides(tab)
        the_keyboard_alone_pauses_a_node(tab)
        a_phone_kills_and_restarts(tab)
        a_link_is_slowed(tab)
    except Exception:
        print(problems, tab.locator("#side").inner_text(), file=sys.stderr)
        raise
    assert not problems and not tab.context.cookies(), problems

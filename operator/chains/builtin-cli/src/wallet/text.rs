//! Formats blocks, transactions and the other objects of the ledger for the terminal.

use jiff::Timestamp;
use netsplit_builtin::wallet::{Found, Pending};
use netsplit_proto::ledger::{Amount, Event, Holdings, Lock, Offer, Token, Transaction};
use netsplit_report::table;

fn lines(facts: impl IntoIterator<Item = (&'static str, String)>) -> String {
    let given = facts.into_iter().filter(|(_, text)| !text.is_empty());
    given.map(|(name, text)| format!("{name:<12} {text}\n")).collect::<Vec<_>>().concat()
}

fn amount(amount: Option<&Amount>) -> String {
    amount.map_or_default(|amount| amount.text.clone())
}

fn time(unix_ms: u64) -> String {
    Timestamp::from_second((unix_ms / 1000) as i64).map_or("never".to_owned(), |time| time.to_string())
}

fn event(event: &Event) -> (&'static str, String) {
    ("event", format!("{}({}) in block {}", event.name, event.values.join(", "), event.height))
}

pub fn transaction(one: &Transaction) -> String {
    let receipt = one.receipt.clone().unwrap_or_default();
    let fuel = if receipt.fuel == 0 { String::new() } else { format!(", with {} fuel", receipt.fuel) };
    let facts = [
        ("transaction", one.id.clone()),
        ("block", if one.height == 0 { "none yet".to_owned() } else { one.height.to_string() }),
        ("action", one.summary.clone()),
        ("fee", format!("{} COIN{fuel}", one.fee)),
        ("FAILED", receipt.failure().to_owned()),
        one.created.clone().map_or(("returned", receipt.returned().to_owned()), |id| ("created", id)),
    ];
    lines(facts.into_iter().chain(receipt.events.iter().map(event)))
}

pub fn holdings(one: &Holdings) -> String {
    let balances = one.balances.iter().map(|held| ("holds", held.text.clone()));
    lines(
        [(if one.is_contract { "contract" } else { "account" }, one.address.clone())]
            .into_iter()
            .chain(balances),
    )
}

pub fn tokens(all: &[Token]) -> String {
    let row = |one: &Token| {
        vec![
            one.symbol.clone(),
            one.name.clone(),
            one.decimals.to_string(),
            amount(one.supply.as_ref()),
            one.minter.as_deref().unwrap_or("nobody").to_owned(),
        ]
    };
    table::render(
        &["SYMBOL", "NAME", ">DECIMALS", ">SUPPLY", "MINTER"],
        &all.iter().map(row).collect::<Vec<_>>(),
    )
}

pub fn pair_and_price(offer: &Offer) -> Option<(String, String, u128)> {
    let (sells, wants) = offer.sells.clone().zip(offer.wants.clone())?;
    Some((sells.symbol, wants.symbol, (u128::from(wants.units) << 64).checked_div(sells.units.into())?))
}

pub fn offers(all: &[Offer]) -> String {
    let end = |ms| if ms <= netsplit_engine::unix_ms() { "expired".to_owned() } else { time(ms) };
    let row = |one: &Offer| {
        vec![one.id.clone(), amount(one.left.as_ref()), amount(one.price.as_ref()), end(one.expires_ms)]
    };
    table::render(&["OFFER", ">SELLS", ">FOR", "EXPIRES"], &all.iter().map(row).collect::<Vec<_>>())
}

pub fn pending(all: &Pending) -> String {
    let lock = |one: &Lock| {
        let Lock { id, state, from, to, .. } = one.clone();
        vec![id, state, amount(one.amount.as_ref()), time(one.expires_ms), from, to]
    };
    let waiting = |one: &Transaction| vec![one.id.clone(), one.nonce.to_string(), one.summary.clone()];
    let mut parts = Vec::new();
    if !all.locks.is_empty() {
        let rows: Vec<_> = all.locks.iter().map(lock).collect();
        parts.push(table::render(&["LOCK", "STATE", ">AMOUNT", "EXPIRES", "FROM", "TO"], &rows));
    }
    if !all.offers.is_empty() {
        parts.push(offers(&all.offers));
    }
    if !all.transactions.is_empty() {
        let rows: Vec<_> = all.transactions.iter().map(waiting).collect();
        parts.push(table::render(&["WAITING TRANSACTION", ">NONCE", "ACTION"], &rows));
    }
    if parts.is_empty() { "nothing is locked, offered or waiting\n".to_owned() } else { parts.join("\n") }
}

pub fn found(found: &Found) -> String {
    match found {
        Found::Transaction(one) => {
            transaction(one) + &lines([("signer", format!("{}, nonce {}", one.signer, one.nonce))])
        }
        Found::Account { holdings: held, events } => holdings(held) + &lines(events.iter().map(event)),
        Found::Token(one) => tokens(std::slice::from_ref(one)),
        Found::Offer(one) => offers(std::slice::from_ref(one)),
        Found::Lock(one) => lines([
            ("lock", one.state.clone()),
            ("amount", amount(one.amount.as_ref())),
            ("from", one.from.clone()),
            ("to", one.to.clone()),
            ("expires", time(one.expires_ms)),
        ]),
        Found::Block(one) => {
            let facts = [
                ("block", one.id.clone()),
                ("time", time(one.time_ms)),
                ("proposer", one.proposer.clone()),
                ("transactions", one.transaction_count.to_string()),
            ];
            lines(
                facts.into_iter().chain(
                    one.transactions.iter().map(|held| ("", format!("{}  {}", held.id, held.summary))),
                ),
            )
        }
    }
}

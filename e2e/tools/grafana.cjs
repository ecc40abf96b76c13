// Grafana's own library, for grafana.py: each line of input is a JSON question, each line of output its answer.

const readline = require("node:readline");
const grafana = require("@grafana/data");

// The library expects a browser, and Grafana's application to fill its registries.
globalThis.window = globalThis;
grafana.standardTransformersRegistry.setInit(() =>
  [...new Set(Object.values(grafana.standardTransformers))]
    .filter((one, place, all) => all.findIndex(({ id }) => id === one.id) === place)
    .map((one) => ({ id: one.id, name: one.id, transformation: async () => one })),
);
const fieldConfigRegistry = new grafana.FieldConfigOptionsRegistry(() =>
  ["unit", "min", "max", "decimals", "noValue", "color", "thresholds", "mappings"].map((id) => ({
    id,
    name: id,
    path: id,
    process: grafana.identityOverrideProcessor,
    shouldApply: (field) => field.type === grafana.FieldType.number,
  })),
);

/** Seconds between the points of a range of `seconds` on `pixels`, and no less than `least`. */
function interval({ seconds, pixels, least }) {
  const range = { from: grafana.dateTime(0), to: grafana.dateTime(seconds * 1000) };
  return grafana.rangeUtil.calculateInterval(range, pixels, least).intervalMs / 1000;
}

/** The columns that a panel makes of `columns`, with the text and colour of each cell. */
async function show({ panel, columns, theme }) {
  const frame = grafana.toDataFrame({ fields: Object.entries(columns).map(([name, values]) => ({ name, values })) });
  const transformations = panel.transformations ?? [];
  // An unknown one would be skipped in silence.
  transformations.forEach(({ id }) => grafana.standardTransformersRegistry.get(id));
  const data = await new Promise((next, error) => grafana.transformDataFrame(transformations, [frame]).subscribe({ next, error }));
  const [shown] = grafana.applyFieldOverrides({
    data,
    fieldConfig: panel.fieldConfig,
    fieldConfigRegistry,
    replaceVariables: (text) => text,
    theme: grafana.createTheme({ colors: { mode: theme } }),
  });
  const cells = (field) =>
    field.values.map((value) => field.display(value)).map((cell) => ({ text: grafana.formattedValueToString(cell), color: cell.color }));
  return Object.fromEntries(shown.fields.map((field) => [field.name, cells(field)]));
}

async function main() {
  for await (const line of readline.createInterface({ input: process.stdin })) {
    const question = JSON.parse(line);
    console.log(JSON.stringify(await { interval, show }[question.ask](question)));
  }
}

main();

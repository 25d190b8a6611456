// Shows number panels as Grafana does. Each line of the input has a panel and the series of its queries.
// Each line of the output has the numbers that the panel displays.
// The argument is the directory in which npm has installed the libraries.
import { createRequire } from "node:module";
import process from "node:process";
import readline from "node:readline";

const require = createRequire(`${process.argv[2]}/`);
const { JSDOM } = require("jsdom");

const { window } = new JSDOM("", { url: "http://localhost/" });
for (const name of ["window", "document", "navigator", "localStorage", "location"]) {
  Object.defineProperty(globalThis, name, { value: window[name], configurable: true });
}
const grafana = require("@grafana/data");
const theme = grafana.createTheme();

function frame({ metric, values }, fieldConfig) {
  const number = (text) => Number(text.replace("Inf", "Infinity"));
  const config = structuredClone(fieldConfig.defaults);
  const result = grafana.toDataFrame({
    fields: [
      { name: "Time", type: "time", values: values.map(([time]) => time * 1000) },
      { name: "Value", type: "number", values: values.map(([, text]) => number(text)), labels: metric, config },
    ],
  });
  for (const field of result.fields) {
    field.display = grafana.getDisplayProcessor({ field, theme });
  }
  return result;
}

function colorName(color) {
  const hue = theme.visualization.hues.find(({ shades }) => shades.some((shade) => shade.color === color));
  return hue ? hue.name : "neutral";
}

function display({ panel, series }) {
  const values = grafana.getFieldDisplayValues({
    data: series.map((one) => frame(one, panel.fieldConfig)),
    fieldConfig: panel.fieldConfig,
    reduceOptions: panel.options.reduceOptions,
    replaceVariables: (text) => text,
    theme,
  });
  return values.map(({ display, view }) => ({
    text: grafana.formattedValueToString(display),
    value: view && Number.isFinite(display.numeric) ? display.numeric : null,
    color: panel.options.colorMode === "none" ? "neutral" : colorName(display.color),
  }));
}

readline.createInterface({ input: process.stdin }).on("line", (line) => {
  process.stdout.write(JSON.stringify(display(JSON.parse(line))) + "\n");
});

// Prints the Unix time in milliseconds for each line of its input. For "child", a child process reads it.
const { execFileSync } = require("child_process");

require("readline").createInterface({ input: process.stdin }).on("line", (line) => {
  process.stdout.write(line === "child" ? execFileSync(process.execPath, ["-p", "Date.now()"]) : `${Date.now()}\n`);
});

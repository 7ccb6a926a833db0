// Appends the path of each request that it executes to the file $LEDGER.
const fs = require("node:fs");
const http = require("node:http");

const ledger = fs.openSync(process.env.LEDGER, "a");
const server = http.createServer((request, response) => {
  request.resume().on("end", () => {
    fs.writeSync(ledger, `${request.url}\n`);
    response.end();
  });
});
server.keepAliveTimeout = 2000;
server.listen(Number(process.argv[2]), "127.0.0.1");

// The application that Node runs. It reports its start and each order to the ledger (ledger.py).
import { createServer } from "node:http";
import { connect } from "node:net";
import { text } from "node:stream/consumers";

function report(event) {
  const ledger = connect("/ledger/socket");
  ledger.write(`${event}\n`);
  return text(ledger);
}

// Like many applications, it does not wait for its open requests.
process.on("SIGTERM", () => process.exit());

await report("start node");
createServer(async (request, response) => {
  const body = await text(request);
  if (request.url !== "/" && (await report(request.url)) === "drop") request.socket.destroy();
  else response.end(`${process.env.TASK} ${body.length}`);
}).listen(8000);

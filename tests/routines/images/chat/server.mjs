// A chat room. Each message on a WebSocket is stored in Redis, and then sent back as its acknowledgement.
import fs from "node:fs";
import http from "node:http";
import process from "node:process";
import Redis from "ioredis";
import { WebSocketServer } from "ws";

const [GOING_AWAY, INTERNAL_ERROR] = [1001, 1011];
const about = { version: fs.readFileSync("VERSION", "utf8").trim(), greeting: process.env.GREETING };
const redis = new Redis({ host: "db", commandTimeout: 10_000, socketTimeout: 10_000 });
redis.on("error", (error) => console.error(error.message));

const server = http.createServer(async (request, response) => {
  try {
    if (process.env.COUNT_VISITS) await redis.incr("visits");
    const body = request.url === "/messages" ? await redis.smembers("messages") : about;
    response.writeHead(200, { "Content-Type": "application/json" }).end(JSON.stringify(body));
  } catch (error) {
    console.error(error.message);
    response.writeHead(500).end(error.message);
  }
});

const room = new WebSocketServer({ server });
room.on("connection", (socket) => {
  socket.on("error", (error) => console.error(error.message));
  socket.on("message", async (message) => {
    try {
      await redis.sadd("messages", message);
      socket.send(message.toString());
    } catch {
      socket.close(INTERNAL_ERROR);
    }
  });
});

process.on("SIGTERM", () => {
  for (const socket of room.clients) socket.close(GOING_AWAY);
  server.close(() => process.exit());
  // A socket that came through a dead server never confirms its close.
  setTimeout(() => process.exit(), 5000);
});
server.listen(8000, () => console.log("Listening at port 8000"));

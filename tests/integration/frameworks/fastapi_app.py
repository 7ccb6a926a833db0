"""An app with a private page, and a hook that repeats its visitor's name. Prints its port."""

import socket

import uvicorn
from fastapi import FastAPI, Request

app = FastAPI()


@app.get("/admin/users")
def list_users():
    return "payroll"


@app.post("/hooks")
async def receive_hook(request: Request):
    return {"size": len(await request.body()), "user": request.headers.get("Remote-User")}


if __name__ == "__main__":
    listener = socket.create_server(("127.0.0.1", 0))
    print(listener.getsockname()[1], flush=True)
    uvicorn.Server(uvicorn.Config(app, http="httptools", log_level="critical")).run([listener])

"""Apps that append the path of each request that they execute to the file `$LEDGER`."""

import os

LEDGER = os.open(os.environ["LEDGER"], os.O_WRONLY | os.O_APPEND)


def record(path):
    os.write(LEDGER, f"{path}\n".encode())


def wsgi(environ, start_response):
    environ["wsgi.input"].read()
    record(environ["PATH_INFO"])
    start_response("200 OK", [("Content-Length", "0")])
    return []


async def asgi(scope, receive, send):
    while (await receive()).get("more_body"):
        pass
    record(scope["path"])
    await send({"type": "http.response.start", "status": 200, "headers": [(b"content-length", b"0")]})
    await send({"type": "http.response.body"})


def create_faulty_fastapi():
    """Return an app that raises an exception for one request in a hundred."""
    from fastapi import FastAPI, Response

    async def order(request):
        await request.body()
        record(request.scope["path"])
        if request.scope["path"].endswith("00"):
            raise RuntimeError("a bug in the app")
        return Response()

    app = FastAPI()
    app.add_route("/{number}", order, methods=["POST"])
    return app

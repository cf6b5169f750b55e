"""Three instances of a Flask application share a rate limit, with each strategy of Flask-Limiter."""

from checks import PORTS, at_once, expect, replicated
from flask import Flask, request
from flask_limiter import Limiter


def application(port, strategy):
    app = Flask(__name__)
    storage = f"redis://127.0.0.1:{port}"
    limiter = Limiter(lambda: request.args["user"], app=app, storage_uri=storage, strategy=strategy)

    @app.get("/search")
    @limiter.limit("100 per year")
    def search():
        return "results"

    return app.test_client(), limiter


def status(client, user):
    return client.get("/search", query_string={"user": user}).status_code


for strategy in ["fixed-window", "moving-window", "sliding-window-counter"]:
    clients, limiters = zip(*(application(port, strategy) for port in PORTS))
    statuses = sum(
        at_once(lambda client: [status(client, f"ada-{strategy}") for _ in range(60)], clients), []
    )
    expect(f"{strategy}: allowed and refused", (statuses.count(200), statuses.count(429)), (100, 80))
    expect(f"{strategy}: another user", status(clients[0], "ben"), 200)
    limiters[0].reset()
    replicated(f"{strategy}: after a reset", lambda: status(clients[1], f"ada-{strategy}"), 200)

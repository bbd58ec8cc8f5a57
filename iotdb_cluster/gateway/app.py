"""The routes of the gateway: each URL path with its handler."""

from starlette.applications import Starlette
from starlette.routing import Mount, Route

from iotdb_cluster.gateway import monitoring
from iotdb_cluster.gateway.console import Console, cluster, statements, tree
from iotdb_cluster.gateway.console.imports import Imports
from iotdb_cluster.gateway.console.uploads import Uploads
from iotdb_cluster.gateway.influx import calls as collectors
from iotdb_cluster.gateway.requests import AnswerError, Gateway, Handler
from iotdb_cluster.gateway.rest import calls as rest
from iotdb_cluster.gateway.rest.grafana import Grafana

READS = ("GET",)
WRITES = ("POST",)


def application(gateway: Gateway) -> Starlette:

    def route(path: str, methods: tuple[str, ...], handler: Handler, answer_error: AnswerError) -> Route:
        return Route(path, gateway.endpoint(path, handler, answer_error), methods=list(methods))

    def rest_routes(version: str, calls: rest.Rest) -> list[Route]:
        handlers = {
            "query": calls.query,
            "nonQuery": calls.change,
            "insertTablet": calls.insert_tablet,
            "insertRecords": calls.insert_records,
            "fastLastQuery": calls.last,
        }
        return [
            route(f"/rest/{version}/{name}", WRITES, handler, rest.answer_error) for name, handler in handlers.items()
        ]

    watch = monitoring.Monitoring(gateway.settings.nodes, gateway.registry)
    influx = collectors.Collectors()
    grafana = Grafana()
    uploads = Uploads()
    return Starlette(
        routes=[
            route("/ping", READS, collectors.ping, collectors.answer_error),
            route("/livez", READS, watch.live, collectors.answer_error),
            route("/livez/{check}", READS, watch.live, collectors.answer_error),
            route("/readyz", READS, watch.ready, collectors.answer_error),
            route("/readyz/{check}", READS, watch.ready, collectors.answer_error),
            route("/health", READS, watch.health, collectors.answer_error),
            route("/metrics", READS, watch.metrics, collectors.answer_error),
            route("/settings", READS, collectors.settings, collectors.answer_error),
            route("/write", WRITES, influx.write_v1, collectors.answer_error),
            route("/api/v2/write", WRITES, influx.write_v2, collectors.answer_error),
            route("/api/v3/write_lp", WRITES, influx.write_v3, collectors.answer_error),
            route("/query", (*READS, *WRITES), influx.query, collectors.answer_error),
            *rest_routes("v1", rest.Rest(1)),
            *rest_routes("v2", rest.Rest(2)),
            route("/grafana/v1/login", READS, grafana.login, rest.answer_error),
            route("/grafana/v1/query/expression", WRITES, grafana.expression, rest.answer_error),
            route("/grafana/v1/node", WRITES, grafana.node, rest.answer_error),
            route("/grafana/v1/variable", WRITES, grafana.variable, rest.answer_error),
            route("/api/cluster", READS, cluster.overview, rest.answer_error),
            route("/api/tree", READS, tree.children, rest.answer_error),
            route("/api/search", READS, tree.search, rest.answer_error),
            route("/api/sql", WRITES, statements.run, rest.answer_error),
            route("/api/uploads", WRITES, uploads.create, rest.answer_error),
            route("/api/uploads/{id}", ("PUT",), uploads.append, rest.answer_error),
            route("/api/uploads/{id}", ("DELETE",), uploads.delete, rest.answer_error),
            route("/api/uploads/{id}/import", WRITES, Imports(uploads).run, rest.answer_error),
            Mount("/", Console()),
        ]
    )

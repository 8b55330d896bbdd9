"""Logs three events with the library that the argument names. See suites/loggers.py."""

import logging
import sys
from typing import Any

import ecs_logging
import structlog
from pythonjsonlogger.json import JsonFormatter


def standard_logger(formatter: logging.Formatter) -> logging.Logger:
    handler = logging.StreamHandler()
    handler.setFormatter(formatter)
    logging.basicConfig(level=logging.INFO, handlers=[handler])
    return logging.getLogger("app")


def main(library: str) -> None:
    log: Any
    if library == "structlog":
        steps = structlog.processors
        structlog.configure([steps.add_log_level, steps.TimeStamper(fmt="iso"), steps.format_exc_info, steps.JSONRenderer()])
        log = structlog.get_logger()
    elif library == "ecs-logging":
        log = standard_logger(ecs_logging.StdlibFormatter())
    else:
        log = standard_logger(JsonFormatter("%(asctime)s %(levelname)s %(name)s %(message)s"))

    def fields(**named: object) -> dict[str, Any]:
        return named if library == "structlog" else {"extra": named}

    log.info("started", **fields(port=8080))
    log.warning("slow query", **fields(table="order items"))
    try:
        raise ConnectionError("refused")
    except ConnectionError:
        log.exception("no route")


main(sys.argv[1])

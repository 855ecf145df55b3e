"""Reads the table of samplesScript through a pool. The arguments are the name of a driver and the URL of the server."""

import asyncio
import json
import sys
from contextlib import closing, contextmanager
from datetime import UTC, date, datetime, time, timedelta, timezone
from decimal import Decimal
from uuid import UUID

MOMENT = datetime(2026, 3, 1, 12, 0, 0, 250000, UTC)
PRAGUE = timezone(timedelta(hours=1))
SCALARS = {
    "small": -7,
    "big": 9007199254740993,
    "ratio": 0.1,
    "amount": Decimal("12345678901234567890.0123456789"),
    "label": 'it\'s "ž" \\',
    "flag": True,
    "data": b"\x00\xff\\",
    "born": date(1969, 12, 31),
    "clock": time(23, 59, 58),
    "moment": MOMENT,
}
ROW = {
    "id": 1,
    **SCALARS,
    "numbers": [1, None],
    "words": ["a,b", "NULL", ""],
    "address": {"CITY": "Brno"},
    "counts": {"a": 1},
}
JSON_AS_TEXT = {name: json.dumps(ROW[name], separators=(",", ":")) for name in ("address", "counts")}
NULLS = (2,) + (None,) * (len(ROW) - 1)
PARAMETERS = [
    *SCALARS.items(),
    ("id", 1),
    ("moment", MOMENT.astimezone(PRAGUE)),
    ("moment::timestamp", MOMENT.replace(tzinfo=None)),
]


def check(want, got, subject=""):
    assert want == got, f"{subject}: got {got!r}, want {want!r}"


@contextmanager
def raises(kind):
    try:
        yield
    except kind as error:
        assert "missing" in str(error).lower(), error
    else:
        raise AssertionError("the statement has succeeded")


def check_queries(fetch, error, row=ROW):
    """fetch takes a connection from the pool, and returns the rows of a query in which ? is the parameter."""

    def expect(want, query, *parameters):
        check(want, [tuple(values) for values in fetch(query, *parameters)], f"{query} with {parameters}")

    expect([tuple(row.values()), NULLS], "SELECT * FROM samples ORDER BY id")
    with raises(error):
        fetch("SELECT * FROM missing")
    expect([tuple(row.values())], "SELECT * FROM samples WHERE id = ?", 1)
    expect([], "SELECT * FROM samples WHERE id = ?", 3)
    for column, value in PARAMETERS:
        expect([(1,)], f"SELECT id FROM samples WHERE {column} = ?", value)
        expect([(1,)], f"SELECT id FROM samples WHERE {column} = ANY(?)", [value, None])
    for column in SCALARS:
        expect([(2,)], f"SELECT id FROM samples WHERE {column} IS NOT DISTINCT FROM ?", None)


def test_asyncpg(url):
    import asyncpg

    async def fetch(query, *parameters):
        async with pool.acquire() as connection:
            backends.add(connection.get_server_pid())
            return await connection.fetch(query.replace("?", "$1"), *parameters)

    async def use_cursor():
        async with pool.acquire() as connection, connection.transaction():
            await connection.execute("SET statement_timeout = 60000")
            return [row["id"] async for row in connection.cursor("SELECT id FROM samples ORDER BY id", prefetch=1)]

    async def skip_a_row():
        async with pool.acquire() as connection, connection.transaction():
            cursor = await connection.cursor("SELECT id FROM samples ORDER BY id")
            await cursor.forward(1)
            return (await cursor.fetchrow())["id"]

    async def create_pool():
        return await asyncpg.create_pool(url)

    backends = set()
    with asyncio.Runner() as runner:
        pool = runner.run(create_pool())
        check_queries(lambda *args: runner.run(fetch(*args)), asyncpg.UndefinedTableError, ROW | JSON_AS_TEXT)
        check([1, 2], runner.run(use_cursor()))
        check(2, runner.run(skip_a_row()))
        check(str(UUID(int=1)), runner.run(pool.fetchval("SELECT $1::uuid", UUID(int=1))))
        check(True, runner.run(pool.fetchval("SELECT $1::uuid = ANY($2::uuid[])", UUID(int=1), [UUID(int=1)])))
        check("0ms", runner.run(pool.fetchval("SHOW statement_timeout")), "a setting after the reset of the pool")
        check(1, len(backends), "connections")
        runner.run(pool.close())


def test_psycopg(url):
    import psycopg
    from psycopg_pool import ConnectionPool

    def fetch(query, *parameters):
        with pool.connection() as connection:
            backends.add(connection.info.backend_pid)
            return connection.execute(query.replace("?", marker), parameters, binary=marker == "%b").fetchall()

    backends = set()
    with ConnectionPool(url, check=ConnectionPool.check_connection) as pool:
        for marker in "%s", "%t", "%b":
            check_queries(fetch, psycopg.errors.UndefinedTable)
            check([(str(UUID(int=1)),)], fetch("SELECT ?::text", UUID(int=1)), marker)
        assert len(backends) <= pool.min_size, backends


def test_sqlalchemy(url):
    import sqlalchemy as sa
    from sqlalchemy.ext.asyncio import create_async_engine

    check_engine(sa.create_engine(url, pool_pre_ping=True))
    engine = create_async_engine(url.replace("postgresql", "postgresql+asyncpg"), pool_pre_ping=True)
    asyncio.run(sa.util.greenlet_spawn(check_engine, engine.sync_engine))


def check_engine(engine):
    import sqlalchemy as sa

    def fetch(query):
        with engine.connect() as connection:
            backends.add(connection.connection.driver_connection)
            return [tuple(row) for row in connection.execute(query)]

    backends = set()
    metadata = sa.MetaData()
    metadata.reflect(engine)
    samples = metadata.tables["samples"]
    check(["id"], samples.primary_key.columns.keys())
    check([tuple(ROW.values()), NULLS], fetch(samples.select().order_by(samples.c.id).limit(5)))
    with raises(sa.exc.ProgrammingError):
        fetch(sa.text("SELECT * FROM missing"))
    ids = sa.select(samples.c.id)
    for name, value in [*SCALARS.items(), ("id", 1), ("moment", MOMENT.astimezone(PRAGUE))]:
        column = samples.c[name]
        array = sa.literal([value, None], sa.ARRAY(column.type))
        for condition in column == value, column.in_([value]), column == sa.any_(array):
            check([(1,)], fetch(ids.where(condition)), condition)
        check([], fetch(ids.where(column == sa.literal(None, column.type))), name)
    check(1, len(backends), "connections")
    engine.dispose()


def test_adbc(url):
    from adbc_driver_postgresql import dbapi
    from sqlalchemy.pool import QueuePool

    def fetch(query, *parameters):
        with closing(pool.connect()) as connection, connection.cursor() as cursor:
            cursor.execute(query.replace("?", "$1"), parameters or None)
            return cursor.fetchall()

    with dbapi.connect(url) as source:
        pool = QueuePool(source.adbc_clone)  # ADBC has no pool of its own.
        check_queries(fetch, dbapi.ProgrammingError, ROW | JSON_AS_TEXT | {"amount": str(ROW["amount"])})
        check(1, pool.checkedin(), "connections")
        pool.dispose()
        check(list(ROW), source.adbc_get_table_schema("samples").names)
        [catalog] = source.adbc_get_objects(table_name_filter="samples").read_all().to_pylist()
        [table] = catalog["catalog_db_schemas"][0]["db_schema_tables"]
        check(list(ROW), [column["column_name"] for column in table["table_columns"]])
        check([["id"]], [constraint["constraint_column_names"] for constraint in table["table_constraints"]])


globals()["test_" + sys.argv[1]](sys.argv[2])

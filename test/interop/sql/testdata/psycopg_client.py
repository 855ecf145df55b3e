"""Reads the data of shopScript with psycopg. The argument is the URL of the server."""

import sys
from contextlib import closing
from datetime import datetime, timezone
from decimal import Decimal
from itertools import islice

import psycopg
from psycopg.types import TypeInfo


def check(want, got):
    assert want == got, f"got {got!r}, want {want!r}"


def error_of(connection, statement):
    try:
        with connection.transaction():
            connection.execute(statement)
    except psycopg.Error as error:
        return error.diag
    raise AssertionError(f"no error: {statement}")


with psycopg.connect(sys.argv[1]) as connection:
    placed = datetime(2026, 3, 1, 12, 0, 0, 250000, timezone.utc)
    for binary in False, True:
        query = "SELECT * FROM orders WHERE id = ANY(%s) AND customer = %s AND price > %s AND placed = %s LIMIT %s"
        values = [[1, 2], "ann", Decimal("12.499"), placed, 5]
        rows = connection.execute(query.replace("%s", "%b" if binary else "%t"), values, binary=binary, prepare=True)
        check([(1, "ann", Decimal("12.50"), placed, ["a b", "c"], {"CITY": "Brno"})], rows.fetchall())
        check("customer", rows.description[1].name)

    check(1016, TypeInfo.fetch(connection, "bigint").array_oid)
    check("ORDERS", connection.execute("SHOW STREAMS", prepare=True).fetchone()[0])
    plan = connection.execute("EXPLAIN SELECT n FROM totals WHERE customer = %s", ["ann"]).fetchall()
    assert "Lookup TOTALS" in str(plan), plan

    error = error_of(connection, "SELECT custmer FROM orders")
    check(("8", "did you mean CUSTOMER?"), (error.statement_position, error.message_hint))
    check("42P01", error_of(connection, "SELECT * FROM missing").sqlstate)
    check("25006", error_of(connection, "TERMINATE ALL").sqlstate)

    with connection.cursor("named") as cursor:
        cursor.execute("SELECT id FROM orders WHERE id > %s", [1])
        check((2,), cursor.fetchone())
        check([(3,)], cursor.fetchall())

    with connection.pipeline():
        lookups = [connection.execute("SELECT n FROM totals WHERE customer = %s", [name]) for name in ("ann", "bob")]
    check([(2,), (1,)], [lookup.fetchone() for lookup in lookups])

    # Closing the generator sends a CancelRequest.
    connection.execute("SET 'auto.offset.reset' = 'earliest'")
    with closing(connection.cursor().stream("SELECT id FROM orders WHERE customer = %s EMIT CHANGES", ["ann"])) as rows:
        check([(1,), (3,)], list(islice(rows, 2)))
    connection.rollback()
    check((3,), connection.execute("SELECT count(*) FROM orders").fetchone())

"""Runs one query for each line of its input, and prints the rows or the error as one line of JSON."""

import decimal
import json
import sys

import duckdb


def encode(value):
    match value:
        case None | bool() | str():
            return value
        case float():
            return {"double": repr(value)}
        case int() | decimal.Decimal():
            return {"exact": str(value)}
        case dict():
            return {"map": [encode(entry) for entry in value.items()]}
    return [encode(element) for element in value]


connection = duckdb.connect(config={"threads": 1})
# DuckDB's optimizer gets some comparisons with a constant NaN wrong.
connection.execute("PRAGMA disable_optimizer")
connection.execute("CREATE MACRO finite_abs(x) AS IF(isfinite(x::DOUBLE), abs(x::DOUBLE), 0)")
for line in sys.stdin:
    try:
        response = {"rows": encode(connection.execute(json.loads(line)).fetchall())}
    except duckdb.Error as error:
        is_data_error = isinstance(error, duckdb.DataError) or "Division by zero" in str(error)
        response = {"error": str(error), "isDataError": is_data_error}
    print(json.dumps(response), flush=True)

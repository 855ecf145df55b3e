"""Reads the data of shopScript with pandas and SQLAlchemy. The argument is the URL of the server."""

import sys
from datetime import datetime, timedelta, timezone

import pandas as pd
import sqlalchemy as sa


def check(want, got):
    assert want == got, f"got {got!r}, want {want!r}"


engine = sa.create_engine(sys.argv[1])
inspector = sa.inspect(engine)
check(["orders", "totals"], sorted(inspector.get_table_names()))
check([], inspector.get_view_names())
check(
    ["INTEGER", "TEXT", "NUMERIC(6, 2)", "TIMESTAMP", "ARRAY", "JSON"],
    [str(column["type"]) for column in inspector.get_columns("orders")],
)
check(["customer"], inspector.get_pk_constraint("totals")["constrained_columns"])

placed = datetime(2026, 3, 1, 12, 0, 0, 250000, timezone.utc)
frame = pd.read_sql_table("orders", engine, schema="public")
check([1, "ann", 12.5, placed, ["a b", "c"], {"CITY": "Brno"}], frame.iloc[0].tolist())
check({"ann": 2, "bob": 1}, pd.read_sql("totals", engine, index_col="customer")["n"].to_dict())

query = sa.text("SELECT date_trunc('day', placed), avg(price) FROM orders WHERE placed + :age > :time GROUP BY 1")
frame = pd.read_sql(query, engine, params={"age": timedelta(hours=1), "time": placed})
check([[datetime(2026, 3, 1, tzinfo=timezone.utc), 12.5]], frame.values.tolist())

orders = sa.Table("orders", sa.MetaData(), autoload_with=engine)
totals = sa.select(orders.c.customer, sa.func.sum(orders.c.price).label("total")).group_by(orders.c.customer).cte()
query = sa.select(totals).where(totals.c.customer.in_(["ann", "bob"])).order_by(totals.c.total)
check([["ann", 13.75]], pd.read_sql(query.limit(5).offset(1), engine).values.tolist())
check([["ann", 13.75]], pd.read_sql(query.offset(1), engine).values.tolist())

with engine.connect().execution_options(stream_results=True) as connection:
    check([2, 1], [len(chunk) for chunk in pd.read_sql("SELECT id FROM orders", connection, chunksize=2)])

"""Starts Superset and reads the data of shopScript through its REST API. The argument is the URL of the server."""

import os
import sys

home = os.environ["SUPERSET_HOME"]
os.environ["SUPERSET_CONFIG_PATH"] = os.path.join(home, "config.py")
with open(os.environ["SUPERSET_CONFIG_PATH"], "w") as config:
    config.write(f"SECRET_KEY = '{os.urandom(32).hex()}'\nWTF_CSRF_ENABLED = False\nTALISMAN_ENABLED = False\n")

from superset import appbuilder, db, security_manager
from superset.app import create_app

app = create_app()
with app.app_context():
    # This is much faster than the migrations of "superset db upgrade".
    appbuilder.sm.user_model.metadata.create_all(db.engine)
    appbuilder.add_permissions(update_perms=True)
    security_manager.sync_role_definitions()
    security_manager.add_user("admin", "A", "B", "admin@example.com", security_manager.find_role("Admin"), "secret")

client = app.test_client()
client.post("/login/", data={"username": "admin", "password": "secret"})


def check(want, got):
    assert want == got, f"got {got!r}, want {want!r}"


def call(path, body=None):
    response = client.open("/api/v1/" + path, method="POST" if body else "GET", json=body)
    assert response.status_code < 300, f"{path}: {response.status_code} {response.text}"
    return response.json


connection = {"database_name": "Moldau", "sqlalchemy_uri": sys.argv[1]}
call("database/test_connection/", connection)
database = call("database/", connection)["id"]
assert "public" in call(f"database/{database}/schemas/")["result"]
tables = call(f"database/{database}/tables/?q=(schema_name:public)")["result"]
check(["orders", "totals"], [table["value"] for table in tables])
table = call(f"database/{database}/table_metadata/?name=totals&schema=public")
check(["customer", "n"], [column["name"] for column in table["columns"]])

# SQL Lab
query = {"database_id": database, "schema": "public", "sql": "SELECT log(100) AS x, count(*) AS n FROM orders"}
check([{"x": 2, "n": 3}], call("sqllab/execute/", query)["data"])

# Charts
dataset = call("dataset/", {"database": database, "schema": "public", "table_name": "orders"})["id"]
check(["ann", "bob"], sorted(call(f"datasource/table/{dataset}/column/customer/values/")["result"]))


def chart(source, **query):
    body = {"datasource": {"id": source, "type": "table"}, "queries": [query]}
    return call("chart/data", body)["result"][0]["data"]


total = {"expressionType": "SIMPLE", "column": {"column_name": "price"}, "aggregate": "SUM", "label": "total"}
in_march = {"col": "placed", "op": "TEMPORAL_RANGE", "val": "2026-03-01 : 2026-04-01"}
noon, hour = 1772366400000, 3600000
starts = {"PT5S": noon, "PT15M": noon, "PT1H": noon, "P1D": noon - 12 * hour, "P1W": noon - (12 + 6 * 24) * hour}
for grain, start in starts.items():
    axis = {"columnType": "BASE_AXIS", "sqlExpression": "placed", "label": "placed", "timeGrain": grain}
    rows = chart(dataset, columns=[axis, "customer"], metrics=[total], filters=[in_march], series_limit=5,
                 series_columns=["customer"])
    check([{"placed": start, "customer": "ann", "total": 12.5}], rows)
check(3, len(chart(dataset, columns=["id", "tags", "address"], row_limit=10)))

sql = "WITH named AS (SELECT * FROM orders WHERE customer ILIKE 'A%') SELECT customer, price FROM named"
virtual = call("dataset/", {"database": database, "schema": "public", "table_name": "named", "sql": sql})["id"]
check([{"customer": "ann", "total": 13.75}], chart(virtual, columns=["customer"], metrics=[total]))

"""Uses the REST and WebSocket APIs with the packages ksqldb, ksql-python-ng and websocket-client."""

import json
import sys
import urllib.parse

import ksql
import ksqldb
import websocket

address = sys.argv[1]


def check(got, want):
    assert got == want, f"got {got}, want {want}"


# This client uses HTTP/2 without TLS for queries and inserts.
first = ksqldb.KSQLdbClient("http://" + address)
created = first.ksql("CREATE STREAM py (id INT KEY, item STRING) WITH (KAFKA_TOPIC='py', FORMAT='JSON', PARTITIONS=1);")
check(created[0]["commandStatus"]["status"], "SUCCESS")
check("auto.offset.reset" in [p["name"] for p in first.get_properties()], True)
acks = first.inserts_stream("py", [{"id": 1, "item": "tea"}, {"id": "x"}])
check([(a["seq"], a["status"]) for a in acks], [(0, "ok"), (1, "error")])
check(first.query_sync("SELECT * FROM py;", timeout=60)[1:], [[1, "tea"]])

second = ksql.KSQLAPI("http://" + address, timeout=60)
check([s["name"] for s in second.ksql("SHOW STREAMS")[0]["streams"]], ["PY"])
push, earliest = "SELECT item FROM py EMIT CHANGES LIMIT 1;", {"ksql.streams.auto.offset.reset": "earliest"}
row = {"row": {"columns": ["tea"]}}
check(json.loads("".join(second.query(push, stream_properties=earliest)))[1:], [row, {"finalMessage": "Limit Reached"}])
check(list(second.query("SELECT * FROM py;", use_http2=True, parse=True)), [{"ID": 1, "ITEM": "tea"}])

request = json.dumps({"ksql": push, "streamsProperties": earliest})
url = f"ws://{address}/ws/query?request=" + urllib.parse.quote(request)
socket = websocket.create_connection(url)
check([json.loads(socket.recv()) for _ in range(3)][1:], [row, {"error": "done"}])
socket.close()
try:
    websocket.create_connection(url, origin="http://evil.test")
    sys.exit("a page of another origin has opened a WebSocket")
except websocket.WebSocketBadStatusException as e:
    check(e.status_code, 403)

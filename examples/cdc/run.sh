#!/bin/sh
# Keeps the table orders in the database reports equal to the one in the database shop.
#
# It needs a running 'moldau start', and a PostgreSQL server with wal_level=logical in which psql is a superuser. PGHOST
# and PGPORT select the server. Its users and databases are created by setup.sql, and must not exist yet.
set -eu
cd "$(dirname "$0")"
host=${PGHOST:-localhost} port=${PGPORT:-5432}

psql -q -v ON_ERROR_STOP=1 -f setup.sql
moldau connectors create source.json -c database.hostname="$host" -c database.port="$port"
moldau connectors create sink.json -c connection.url="jdbc:postgresql://$host:$port/reports"
psql -q -d shop -c "UPDATE orders SET quantity = 3 WHERE id = 1; DELETE FROM orders WHERE id = 2" \
  -c "INSERT INTO orders VALUES (3, 'cocoa', 1)"

rows() { psql -At -d "$1" -c 'SELECT id, item, quantity FROM orders ORDER BY id' 2>/dev/null; }
for _ in $(seq 120); do
  if [ "$(rows reports)" = "$(rows shop)" ]; then
    rows reports
    exit
  fi
  sleep 1
done
echo "The tables still differ. Run 'moldau connectors explain' for both connectors." >&2
exit 1

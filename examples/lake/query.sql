-- These statements are for DuckDB. Run them a few seconds after main.go.
INSTALL iceberg;
ATTACH '' AS lake (TYPE iceberg, ENDPOINT 'http://localhost:9080/iceberg', AUTHORIZATION_TYPE 'none');

-- The fields of the schema are columns.
SELECT item, count(*) AS orders, sum(quantity) AS quantity
FROM lake.moldau.shop_orders
GROUP BY item
ORDER BY item;

-- The column kafka says which record a row comes from.
SELECT id, item, placed_at, kafka.partition, kafka.offset
FROM lake.moldau.shop_orders
ORDER BY placed_at DESC, id DESC
LIMIT 3;

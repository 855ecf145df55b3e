CREATE ROLE capture LOGIN REPLICATION PASSWORD 'capture-secret';
CREATE ROLE reporter LOGIN PASSWORD 'reporter-secret';
CREATE DATABASE shop;
CREATE DATABASE reports OWNER reporter;
\connect shop
CREATE TABLE orders (id int PRIMARY KEY, item text NOT NULL, quantity int NOT NULL);
INSERT INTO orders VALUES (1, 'tea', 2), (2, 'coffee', 7);
GRANT SELECT ON orders TO capture;
CREATE PUBLICATION shop_changes FOR TABLE orders;

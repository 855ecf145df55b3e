-- These statements follow the snapshot, in which the table people has the rows 1 and 2.
UPDATE numbers SET i8 = 1, money = 2.5 WHERE id = 2;
DELETE FROM times WHERE id < 3;
UPDATE times SET y = 0 WHERE id = 3;
BEGIN; UPDATE people SET id = 3 WHERE id = 1; INSERT INTO keyless VALUES (1, 'a'), (1, 'a');
DELETE FROM keyless; COMMIT;
BEGIN; DELETE FROM people; ROLLBACK;
BEGIN; INSERT INTO people (id) VALUES (4); SAVEPOINT s; DELETE FROM people; ROLLBACK TO SAVEPOINT s; COMMIT;
UPDATE people SET photo = REPEAT('large', 40000), note = REPEAT('é', 20000) WHERE id = 2;
INSERT INTO documents VALUES
  (2, '{"long key": [1, -2, 4294967296, 18446744073709551615, 1.5, 100.0], "b": {"c": null}}'),
  (3, '"<a href=\\"x\\">é🌍\\n\\u0001\\\\/</a>"'), (4, 'true'), (5, 'null'), (6, NULL), (7, '[]');
CREATE DATABASE other; DROP DATABASE other;
FLUSH LOGS;
ALTER TABLE people ADD age INT UNSIGNED NOT NULL DEFAULT 7 AFTER id, DROP photo, MODIFY name VARCHAR(50) CHARSET latin1;
ALTER TABLE people CHANGE note remark TEXT COMMENT 'free text', ALTER age SET DEFAULT 8;
INSERT INTO people (id, name) VALUES (5, 'Zoë');
CREATE INDEX by_age ON people (age);
/* a comment */ CREATE TABLE later (
  a INTEGER NOT NULL, b BOOLEAN DEFAULT TRUE, c NUMERIC(4, 1), d REAL, e DOUBLE PRECISION, f NCHAR(2), g SERIAL,
  h CHAR(2) BINARY, i MEDIUMBLOB, j FLOAT(30), UNIQUE KEY (a));
INSERT INTO later VALUES (1, 0, 1.25, 1.5, 2.5, 'ñ', 5, 'x', 'y', 3.5);
CREATE TABLE copied LIKE later;
ALTER TABLE keyless MODIFY a INT NOT NULL;
ALTER TABLE keyless ADD UNIQUE (a);
INSERT INTO keyless VALUES (2, 'b');
RENAME TABLE later TO older, copied TO later;
ALTER TABLE older RENAME TO oldest;
ALTER TABLE oldest CONVERT TO CHARACTER SET latin2;
DELETE FROM oldest;
CREATE VIEW adults AS SELECT id FROM people;
TRUNCATE TABLE keyless;
DROP TABLE oldest, later;
INSERT INTO zz_end VALUES (1);

CREATE EXTENSION hstore; CREATE EXTENSION citext; CREATE EXTENSION ltree; CREATE EXTENSION isn;
CREATE TYPE mood AS ENUM ('sad', 'ok', 'happy');
CREATE TYPE pair AS (a int, b text);
CREATE DOMAIN price AS numeric(8, 3);
CREATE DOMAIN code AS varchar(5) NOT NULL;
CREATE DOMAIN short_code AS code;

CREATE TABLE numbers (
  id serial PRIMARY KEY, b bool, i2 smallint, i4 int, i8 bigint, o oid, f4 real, f8 double precision,
  n numeric, n10 numeric(10, 2), n40 numeric(40, 0), m money, p price,
  bit1 bit, bit9 bit(9), bits varbit(20), anybits varbit);
CREATE TABLE texts (
  id bigserial PRIMARY KEY, t text, v varchar(20), c char(4), ch "char", ci citext, by bytea, j json, jb jsonb, x xml,
  u uuid, e mood, h hstore, l ltree, tv tsvector, isbn isbn, ip inet, net cidr, mac macaddr, mac8 macaddr8,
  r4 int4range, r8 int8range, rn numrange, rd daterange, rt tsrange, rtz tstzrange, code short_code,
  unknown pg_lsn, composite pair, multi int4multirange);
CREATE TABLE times (
  id smallserial PRIMARY KEY, d date, t time, t0 time(0), t3 time(3), tz timetz, ts timestamp, ts0 timestamp(0),
  ts3 timestamp(3), tstz timestamptz, tstz0 timestamptz(0), tstz2 timestamptz(2), i interval);
CREATE TABLE shapes (id int PRIMARY KEY, p point, b box, s lseg, pa path, po polygon, c circle, l line);
CREATE TABLE arrays (
  id int PRIMARY KEY, b bool[], i2 smallint[], i4 int[], i8 bigint[], o oid[], f4 real[], f8 float8[], n numeric[],
  n10 numeric(10, 2)[], t text[], v varchar(5)[], c char(2)[], by bytea[], j json[], jb jsonb[], u uuid[], e mood[],
  d date[], ti time[], tz timetz[], ts timestamp[], tstz timestamptz[], ip inet[], r int4range[], ci citext[],
  l ltree[], h hstore[], m money[], iv interval[], p price[]);
CREATE TABLE defaults (
  id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, b bool NOT NULL DEFAULT true, i int DEFAULT -7,
  big bigint NOT NULL DEFAULT 9223372036854775807, sum int DEFAULT 1 + 2, f float8 DEFAULT 1.5, r real DEFAULT random() * 0,
  n numeric(6, 2) NOT NULL DEFAULT 1.5, vn numeric DEFAULT 2.50, t text NOT NULL DEFAULT 'it''s', v varchar(9) DEFAULT NULL,
  fn text DEFAULT lower('A'), j jsonb DEFAULT '{"a": 1}', u uuid DEFAULT md5('a')::uuid, e mood DEFAULT 'ok',
  d date DEFAULT '2020-02-03', today date DEFAULT CURRENT_DATE, ti time DEFAULT '01:02:03',
  ts timestamp DEFAULT '2020-02-03 04:05:06', created timestamptz NOT NULL DEFAULT now(),
  tstz timestamptz DEFAULT '2020-02-03 04:05:06+01', iv interval DEFAULT '1 day', bits bit(3) DEFAULT B'101',
  a int[] DEFAULT '{}', p price DEFAULT 1, by bytea DEFAULT '\x01');
CREATE TABLE required (
  id int PRIMARY KEY, b bool NOT NULL, i int NOT NULL, f real NOT NULL, n numeric(5, 2) NOT NULL, m money NOT NULL,
  t text NOT NULL, by bytea NOT NULL, u uuid NOT NULL, j jsonb NOT NULL, e mood NOT NULL, d date NOT NULL,
  ti time NOT NULL, tz timetz NOT NULL, ts timestamp NOT NULL, tstz timestamptz NOT NULL, iv interval NOT NULL,
  a text[] NOT NULL, h hstore NOT NULL, p point NOT NULL, bits bit(3) NOT NULL);
CREATE TABLE large (id int PRIMARY KEY, n int, t text, j jsonb, by bytea, ta text[], ia int[], ua uuid[], h hstore);
CREATE TABLE keyless (a int, b text);
ALTER TABLE keyless REPLICA IDENTITY FULL;
CREATE TABLE unique_key (a int NOT NULL, b text NOT NULL, c text, UNIQUE (b, a));
ALTER TABLE unique_key REPLICA IDENTITY USING INDEX unique_key_b_a_key;
CREATE SCHEMA "other-schema";
CREATE TABLE "other-schema"."Ünusual name" ("1st key" int, "second_key" text, "välue" text, PRIMARY KEY ("second_key", "1st key"));
COMMENT ON COLUMN "other-schema"."Ünusual name"."välue" IS 'A comment';
CREATE TABLE measurements (id int, year int, PRIMARY KEY (id, year)) PARTITION BY LIST (year);
CREATE TABLE measurements_1 PARTITION OF measurements FOR VALUES IN (1);
CREATE TABLE measurements_2 PARTITION OF measurements FOR VALUES IN (2);
CREATE TABLE people (id int PRIMARY KEY, name varchar(30), email text, phone text, note text, secret text, photo bytea);
CREATE TABLE rare (id int PRIMARY KEY, hundreds numeric(4, -2), i0 interval second(0), twice int GENERATED ALWAYS AS (id * 2) STORED);
CREATE TABLE zz_empty (id int PRIMARY KEY);
CREATE SEQUENCE ids;

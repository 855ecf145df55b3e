INSERT INTO numbers VALUES
  (DEFAULT, true, -32768, 2147483647, -9223372036854775808, 4294967295, 1.5, 0.1, 123.4500, -12.3,
    1234567890123456789012345678901234567890, -1234.56, 1.5, B'1', B'100000001', B'00101', B'1111111100000000'),
  (DEFAULT, false, 0, 0, 0, 0, 'NaN', '-Infinity', 1000, 0, -128, 0, 0.001, B'0', B'000000000', B'', B'0'),
  (DEFAULT, NULL, NULL, NULL, NULL, NULL, 3.4e38, 1e-300, 'NaN', 'NaN', NULL, NULL, NULL, NULL, NULL, NULL, NULL),
  (DEFAULT, NULL, NULL, NULL, NULL, NULL, NULL, NULL, -0.00000000001, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL);
INSERT INTO texts VALUES
  (DEFAULT, E'a "b"\n\\ 😀', 'varchar', 'ab', 'x', 'CiText', '\x00ff10', '{"b": 1,  "a": [2]}', '{"b": 1,  "a": [2]}', '<a>b</a>',
    'a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11', 'happy', E'zebra=>1, apple=>NULL, "a \\"b\\""=>"c\td\x01", mango=>ü', 'a.b.c',
    'a fat cat', '978-0-393-04002-9', '192.168.0.1', '10.0.0.0/8', '08:00:2b:01:02:03', '08:00:2b:01:02:03:04:05',
    '[1,5]', 'empty', '(1.5,)', '[2020-01-01,2020-02-01)', '[2020-01-01 01:02:03,infinity)',
    '[2020-01-01 01:02:03+02,2021-01-01)', 'abc', '1/2', (1, 'x y'), '{[1,2)}');
INSERT INTO texts (t, by, h, code) VALUES ('', '', '', '');
INSERT INTO times VALUES
  (DEFAULT, '2024-02-29', '13:14:15.123456', '01:02:03', '01:02:03.5', '13:14:15.12+02', '2024-02-29 13:14:15.123456',
    '2024-02-29 13:14:15', '2024-02-29 13:14:15.12', '2024-02-29 13:14:15.1234+05:30', '2024-02-29 13:14:00+00',
    '2024-02-29 13:14:15.5-08', '1 year 2 months 3 days 04:05:06.789'),
  (DEFAULT, '1900-01-01', '00:00', '23:59:59', '00:00', '01:00:00+05:30', '1969-12-31 23:59:59.999999',
    '1800-01-01', '1969-12-31 23:59:59.999', '1800-01-01 00:00+00', '1970-01-01+00', '1970-01-01+00',
    '-1 month 2 days -00:00:00.000001');
INSERT INTO times (t, tz, ts, ts3, tstz, i) VALUES ('24:00:00', '24:00:00+00', 'infinity', 'infinity', 'infinity', '0');
INSERT INTO times (ts, ts3, tstz, i) VALUES ('-infinity', '-infinity', '-infinity', '100000 hours');
INSERT INTO times (ts, tstz) VALUES ('0044-03-15 12:00 BC', '0044-03-15 12:00+00 BC'), ('12345-01-01', '12345-01-01+00');
INSERT INTO times (d) VALUES ('infinity'), ('-infinity'), ('0044-03-15 BC');
INSERT INTO shapes VALUES
  (nextval('ids'), '(1.5,-2)', '(0,0),(2,3)', '[(1,2),(3,4)]', '[(0,0),(1,1),(2,0)]', '((0,0),(1,1),(2,0))', '<(1,2),3>', '{1,-1,0}'),
  (nextval('ids'), NULL, NULL, NULL, '((0,0),(1,1))', '((0,0),(1,1),(0,0))', NULL, NULL);
INSERT INTO arrays VALUES (nextval('ids'), '{t,NULL}', '{1,-2}', '[0:1]={3,NULL}', '{4}', '{5}', '{1.5}', '{2.5,NaN}', '{1.10,200}',
  '{1.1,NULL}', ARRAY['a,b', 'NULL', NULL, '', E'"\\', '{x}'], '{a}', '{a}', ARRAY['\x01'::bytea], ARRAY['{"a": 1}'::json],
  ARRAY['[1]'::jsonb], '{a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11}', '{ok,sad}', '{2020-01-02}', '{01:02:03}', '{01:02:03+01}',
  '{2020-01-02 03:04:05.678}', '{2020-01-02 03:04:05.678+01}', '{::1}', '{"[1,3)"}', '{Ab}', '{a.b}', ARRAY['a=>1'::hstore],
  '{1}', '{1 day}', '{1}');
INSERT INTO arrays (id, i4, t) VALUES (nextval('ids'), '{}', '{}');
INSERT INTO defaults DEFAULT VALUES;
INSERT INTO defaults (i, f, e, j) VALUES (NULL, NULL, NULL, NULL);
INSERT INTO required VALUES (nextval('ids'), true, 1, 1, 1, 1, 't', 'b', md5('a')::uuid, '1', 'ok', '2020-01-01', '01:00',
  '01:00+00', '2020-01-01', '2020-01-01+00', '1 day', '{a}', 'a=>b', '(1,1)', B'001');
INSERT INTO large SELECT nextval('ids'), 0, string_agg(md5(i::text), ''), jsonb_agg(md5(i::text)),
  string_agg(decode(md5(i::text), 'hex'), ''), array_agg(md5(i::text)), array_agg(hashtext(i::text)),
  array_agg(md5(i::text)::uuid), hstore(array_agg(md5(i::text)), array_agg(i::text)) FROM generate_series(1, 1000) i;
INSERT INTO rare VALUES (nextval('ids'), 1234, '1.6 s');
INSERT INTO keyless VALUES (1, 'one'), (2, NULL);
INSERT INTO unique_key VALUES (nextval('ids'), 'b', 'c');
INSERT INTO "other-schema"."Ünusual name" VALUES (nextval('ids'), 'k', 'v');
INSERT INTO measurements VALUES (nextval('ids'), 1), (nextval('ids'), 2);
INSERT INTO people VALUES (nextval('ids'), 'Zoë 😀', 'zoe@example.com', '555-1234', 'a long note', 'hidden', '\x0102030405'),
  (nextval('ids'), NULL, NULL, NULL, NULL, NULL, NULL);

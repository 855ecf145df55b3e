-- Run these tests with: moldau sql test examples/sql

RUN SCRIPT 'payments.sql';

--@test: only large payments are reported
INSERT INTO payments VALUES ('ada', 999.99);
INSERT INTO payments VALUES ('bob', 1000.00);
ASSERT VALUES large_payments (card, amount) VALUES ('bob', 1000.00);
--@no.more.rows: large_payments

--@test: a busy card is reported when its minute is over
INSERT INTO payments VALUES ('ada', 1.00);
INSERT INTO payments VALUES ('bob', 5.00);
--@advance: 20s
INSERT INTO payments VALUES ('ada', 2.00);
--@restart
INSERT INTO payments VALUES ('ada', 3.50);
--@no.more.rows: busy_cards
--@advance: 2m
ASSERT VALUES busy_cards (card, uses, total, WINDOWEND) VALUES ('ada', 3, 6.50, 60000);
--@no.more.rows: busy_cards

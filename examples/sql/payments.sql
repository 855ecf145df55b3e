-- These queries report large payments, and cards that are used three times within a minute.
-- Deploy them with: moldau sql -f examples/sql/payments.sql

CREATE STREAM payments (card STRING KEY, amount DECIMAL(9, 2))
  WITH (KAFKA_TOPIC = 'payments', VALUE_FORMAT = 'JSON', PARTITIONS = 3);

CREATE STREAM large_payments AS
  SELECT card, amount FROM payments WHERE amount >= 1000;

CREATE TABLE busy_cards AS
  SELECT card, COUNT(*) AS uses, SUM(amount) AS total
  FROM payments
  WINDOW TUMBLING (SIZE 1 MINUTE, GRACE PERIOD 10 SECONDS)
  GROUP BY card
  HAVING COUNT(*) >= 3
  EMIT FINAL;

-- Dates and times.

SELECT id, date(sold) FROM sales;
SELECT id, sold::date FROM sales;
SELECT id, sent::time FROM sales;
SELECT id, sold::time FROM sales;
SELECT id, due::timestamp FROM sales;
SELECT id, due::timestamptz FROM sales;
SELECT id, sold::timestamp FROM sales;
SELECT id, sent::timestamptz FROM sales;
SELECT id, sold::timestamp(0) FROM sales;
SELECT id, sent::timestamp(3) FROM sales;
SELECT id, date_trunc('year', sold) FROM sales;
SELECT id, date_trunc('quarter', sent) FROM sales;
SELECT id, date_trunc('month', due)::date FROM sales;
SELECT id, date_trunc('week', sold) FROM sales;
SELECT id, date_trunc('day', sent) FROM sales;
SELECT id, date_trunc('hour', sold) FROM sales;
SELECT id, date_trunc('second', sold) FROM sales;
SELECT id, date_bin('15 minutes', sold, TIMESTAMPTZ '2020-01-01') FROM sales;
SELECT id, date_bin(INTERVAL '7 days', sent, TIMESTAMP '2024-01-01') FROM sales;
SELECT id, extract(year FROM sold), extract(month FROM sold), extract(day FROM sold) FROM sales;
SELECT id, extract(quarter FROM due), extract(week FROM due), extract(isoyear FROM due) FROM sales;
SELECT id, extract(dow FROM sold), extract(isodow FROM sold), extract(doy FROM sold) FROM sales;
SELECT id, extract(hour FROM sent), extract(minute FROM sent) FROM sales;
SELECT id, extract(second FROM sold) FROM sales; -- warns
SELECT id, floor(extract(second FROM sold)) FROM sales;
SELECT id, extract(microseconds FROM sold) / 1e6 FROM sales;
SELECT id, extract(minute FROM sold) / 60 FROM sales; -- warns
SELECT id, extract(minute FROM sold) / 60.0 FROM sales;
SELECT id, extract(epoch FROM sold) FROM sales;
SELECT id, extract(epoch FROM due) FROM sales;
SELECT id, date_part('year', due) * 100 + date_part('month', due) FROM sales;
SELECT id, due + 30, due - 1 FROM sales;
SELECT id, due + units FROM sales;
SELECT id, due - sold::date FROM sales;
SELECT id, due - DATE '2024-01-01' FROM sales;
SELECT id, due + INTERVAL '1 month' FROM sales;
SELECT id, due + INTERVAL '36 hours' FROM sales;
SELECT id, due + TIME '08:30' FROM sales;
SELECT id, (date_trunc('month', due) + INTERVAL '1 month - 1 day')::date FROM sales;
SELECT id, sold + INTERVAL '1 year 2 months' FROM sales;
SELECT id, sent - INTERVAL '90 minutes' FROM sales;
SELECT id, sold + '1 day' FROM sales;
SELECT id, coalesce(sent, '9999-12-31') FROM sales;
SELECT id, coalesce(due, '2030-01-01') FROM sales;
SELECT id, coalesce(sent, sold) FROM sales;
SELECT id, greatest(sent, due), least(sent, due) FROM sales;
SELECT id, nullif(due, '2024-01-01') FROM sales;
SELECT id, CASE WHEN sent IS NULL THEN '2030-01-01' ELSE sent END FROM sales;
SELECT id, sold < now(), due < current_date FROM sales;
SELECT id, sold BETWEEN '2024-02-01' AND '2024-06-30' FROM sales;
SELECT id, sold >= '2024-03-01 12:00' FROM sales;
SELECT id, sold > '2024-01-01 00:15:00+01' FROM sales;
SELECT id, sent > '2024-01-01 03:00:00+05' FROM sales; -- warns
SELECT id, due IN ('2024-01-01', '2024-01-18') FROM sales;
SELECT id, due = '2024-01-01 00:30:00+02' FROM sales; -- warns
SELECT id, sent::date = due, sent > due FROM sales;
SELECT id, (sold::date, due) OVERLAPS (DATE '2024-02-01', DATE '2024-03-01') FROM sales;
SELECT id, sold AT TIME ZONE 'Europe/Paris' FROM sales; -- warns
SELECT id, (sold AT TIME ZONE 'Europe/Paris')::date FROM sales;
SELECT id, sold AT TIME ZONE 'Europe/Paris' >= DATE '2024-01-01' FROM sales; -- warns
SELECT id, extract(hour FROM sold AT TIME ZONE 'America/New_York') FROM sales;
SELECT id, sold AT TIME ZONE 'UTC' FROM sales;
SELECT id, timezone('Asia/Tokyo', sold) FROM sales;
SELECT id, timezone('Asia/Tokyo', sent) FROM sales;
SELECT id, timezone('Europe/Paris', sold) >= DATE '2024-01-01' FROM sales;
SELECT id, to_timestamp(id * 86400) FROM sales;
SELECT id, to_timestamp(1700000000 + rate) FROM sales;
SELECT id, make_date(2024, buyer, 28) FROM sales;
SELECT make_time(8, 15, 23);
SELECT make_timestamp(2024, 2, 29, 8, 15, 23.5);
SELECT DATE '2024-01-31' + INTERVAL '1 month', DATE '2024-02-29' + INTERVAL '1 year';
SELECT TIMESTAMP '2024-05-01 10:00:00+02', '2024-05-01T00:30:00+02:00'::date; -- warns
SELECT TIMESTAMPTZ '2024-05-01 10:00:00+02', '2024-05-01T10:00:00Z'::timestamptz;
SELECT TIME '23:30' + INTERVAL '1 hour', TIME '10:00' - TIME '08:30';
SELECT min(sold), max(sent), min(due) FROM sales;
SELECT date(sold), count(*) FROM sales GROUP BY 1;
SELECT date_trunc('month', sold) AS month, sum(cost) FROM sales GROUP BY month ORDER BY month;
SELECT count(*) FROM sales WHERE extract(year FROM sold) = 2024;
SELECT count(*) FROM sales WHERE sold::date = '2023-12-31';
SELECT count(*) FROM sales WHERE sold > current_timestamp - INTERVAL '7 days';
SELECT localtimestamp = now(), current_date = now()::date;
SELECT id, date_trunc('day', sold, 'Europe/Oslo'), date_trunc('month', sold, 'Asia/Tokyo') FROM sales;
SELECT a.id, b.id, (a.d, a.ts) OVERLAPS (b.ts, b.tz), (a.d, INTERVAL '1 month') OVERLAPS (b.d, b.d) FROM kinds a, kinds b;
SELECT sum(sent - sold) FROM sales; -- warns
SELECT extract(epoch FROM sum(sent - sold)) FROM sales;

-- Values as text, and text as values.

SELECT id, to_char(sold, 'YYYY-MM') FROM sales;
SELECT id, to_char(sold, 'YYYY-MM-DD HH24:MI:SS') FROM sales;
SELECT id, to_char(sent, 'DD.MM.YY HH12:MI AM') FROM sales;
SELECT id, to_char(sent, 'HH24:MI:SS.MS US') FROM sales;
SELECT id, to_char(due, 'Dy DY dy Day') FROM sales;
SELECT id, to_char(due, 'FMMonth FMDD, YYYY') FROM sales;
SELECT id, to_char(due, 'Mon MON MONTH') FROM sales;
SELECT id, to_char(due, 'IYYY-"W"IW-ID') FROM sales;
SELECT id, to_char(due, 'YYYY"Q"Q DDD D WW W') FROM sales;
SELECT id, to_char(due, 'FMDDth') FROM sales;
SELECT id, to_char(sold, 'yyyy-mm-dd"T"hh24:mi:ss"Z"') FROM sales;
SELECT id, to_char(sold, '%Y') FROM sales; -- warns
SELECT id, to_char(cost, 'FM999,990.00') FROM sales;
SELECT id, to_char(cost, '9999.9') FROM sales;
SELECT id, to_char(cost, 'FM9999.99') FROM sales;
SELECT id, to_char(cost, '9,999') FROM sales;
SELECT id, to_char(cost, '99.99') FROM sales;
SELECT id, to_char(units, '000') FROM sales;
SELECT id, to_char(id, 'FM0000') FROM sales;
SELECT id, to_char(rate * 100, '990.0%') FROM sales;
SELECT to_date('05/03/2024', 'DD/MM/YYYY'), to_date('20240305', 'YYYYMMDD');
SELECT to_date('5 Mar 2024', 'DD Mon YYYY'), to_date('2024-03', 'YYYY-MM');
SELECT to_timestamp('2024-03-05 17:30', 'YYYY-MM-DD HH24:MI');
SELECT to_timestamp('03/05/2024 05:30:10 PM', 'MM/DD/YYYY HH12:MI:SS AM');
SELECT id, 'sent ' || sent FROM sales; -- warns
SELECT id, sold::text FROM sales; -- warns
SELECT id, due::text, 'due ' || due FROM sales;
SELECT id, concat(id, ':', state, ':', cost) FROM sales;
SELECT id, concat('at ', sent) FROM sales; -- warns
SELECT id, cost::text, units::text FROM sales;
SELECT id, rate::text FROM sales; -- warns
SELECT id, active::text FROM buyers;
SELECT id, concat(active, '') FROM buyers; -- warns
SELECT id, format('%s from %s', name, land) FROM buyers;
SELECT id, format('%s%%', id) FROM buyers;
SELECT '42'::int, ' 42 '::int, '4.50'::numeric, '1e3'::float8;
SELECT 'yes'::boolean, 'f'::boolean, '1'::boolean, 'off'::boolean;
SELECT 'abc'::int;
SELECT '2024-02-30'::date;
SELECT to_hex(255), encode('abc', 'hex'), encode('abcd', 'base64'); -- warns
SELECT decode('6162', 'hex'), md5('abc');

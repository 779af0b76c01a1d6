-- Arithmetic and casts.

SELECT id, units + 1, units - 20, units * id FROM sales;
SELECT id, id / 4, -id / 4, id % 4, -id % 4 FROM sales;
SELECT id, mod(id, 4), mod(cost, 2) FROM sales;
SELECT id, div(id, 5) FROM sales;
SELECT id, units * cost FROM sales;
SELECT id, cost + 1, cost - units FROM sales;
SELECT id, cost * rate FROM sales;
SELECT id, cost * (1 - rate) FROM sales;
SELECT id, cost / 3 FROM sales; -- warns
SELECT id, cost / 4 FROM sales;
SELECT id, cost / nullif(units, 0) FROM sales; -- warns
SELECT id, round(cost / 3, 2) FROM sales;
SELECT id, cost::float8 / 3 FROM sales;
SELECT id, cost * 1.1 FROM sales;
SELECT id, round(cost * 1.1, 2) FROM sales; -- warns
SELECT id, round(cost * '1.1'::decimal(2, 1), 2) FROM sales;
SELECT id, round(cost), round(cost, 1), round(cost, -1) FROM sales;
SELECT id, round(rate * 10) FROM sales; -- warns
SELECT id, round(rate::numeric, 2) FROM sales;
SELECT id, ceil(cost), floor(cost), trunc(cost), trunc(cost, 1) FROM sales;
SELECT id, ceiling(rate), floor(rate), trunc(rate) FROM sales;
SELECT id, abs(cost), abs(-units), sign(cost), sign(units) FROM sales;
SELECT id, sqrt(id), cbrt(id), exp(rate), ln(id), log(id) FROM sales;
SELECT id, power(units, 2), power(2, rate), id ^ 2 FROM sales;
SELECT id, power(cost, 2) FROM sales;
SELECT id, log(2, id), log10(id) FROM sales;
SELECT id, sin(rate), cos(rate), degrees(rate), atan2(rate, 2) FROM sales;
SELECT id, gcd(id, 12), lcm(id, 4) FROM sales;
SELECT id, id & 3, id | 8, id # 5, id << 2, id >> 1 FROM sales;
SELECT id, greatest(units, buyer, 3), least(units, buyer) FROM sales;
SELECT id, greatest(cost, 1.5), least(rate, 0.1) FROM sales;
SELECT id, coalesce(cost, 0), coalesce(rate, 0), coalesce(units, 0.5) FROM sales;
SELECT id, coalesce(cost, rate) FROM sales;
SELECT id, nullif(units, 0), nullif(cost, 2.5) FROM sales;
SELECT id, width_bucket(cost, 0, 100, 5) FROM sales;
SELECT id, cost::int FROM sales; -- warns
SELECT id, round(cost)::int, trunc(cost)::int, floor(cost)::bigint FROM sales;
SELECT id, (cost * 100)::bigint FROM sales;
SELECT id, rate::int FROM sales;
SELECT id, cost::decimal(8, 1) FROM sales;
SELECT id, rate::decimal(6, 2) FROM sales;
SELECT id, cost::float8, units::float8 / 3 FROM sales;
SELECT id, units::numeric / 3 FROM sales;
SELECT id, units::boolean, (units > 3)::int FROM sales;
SELECT id, 100.0 * units / 7 FROM sales;
SELECT id, cost = 4321.07, cost > 19.99, cost <= 0.1 FROM sales;
SELECT id, cost = 4321.07::float8 FROM sales;
SELECT id, cost = 4321 + 0.07 FROM sales;
SELECT id, cost = cost::float8 FROM sales;
SELECT id, cost IN (1.15, 4321.07), cost BETWEEN 0.1 AND 4321.07 FROM sales;
SELECT id, cost = CASE WHEN id > 0 THEN 4321.07 END FROM sales;
SELECT id, CASE WHEN id > 12 THEN cost ELSE 4321.07 END = cost FROM sales;
SELECT id, CASE cost WHEN 4321.07 THEN 'top' END FROM sales;
SELECT id, cost = ANY (ARRAY[4321.07, 1.15]) FROM sales;
SELECT id, rate = 0.15, rate > cost FROM sales;
SELECT id, units = '3', cost > '2.5', id < '10' FROM sales;
SELECT id, units > 2.5, units = 3.0 FROM sales;
SELECT id, cost / sum(cost) OVER () * 100 FROM sales; -- warns
SELECT id, CASE WHEN units = 0 THEN NULL ELSE 100 / units END FROM sales;
SELECT count(*) FROM sales WHERE cost IN (SELECT 4321.07);
SELECT id FROM sales WHERE units <> 0 AND 100 / units > 20;
SELECT id FROM sales WHERE units = 0 OR 100 / units > 20;
SELECT id FROM sales WHERE id = 1 OR (units <> 0 AND 100 / units > 20);
SELECT 100 / units FROM sales;
SELECT avg(100.0 / units) FROM sales; -- warns
SELECT 0.1 + 0.2 = 0.3; -- warns
SELECT least(-9223372036854775809, 1::bigint) = -9223372036854775808; -- warns
SELECT (19.99 * 100)::bigint; -- warns
SELECT round(2.5), round(-2.5), round(1.25, 1);
SELECT 7 / 2, 7 / 2.0, 7.0 / 2, 2 + 3 * 4, (2 + 3) * 4;
SELECT -2 ^ 2, 2 ^ -1, 2 * 3 ^ 2;
SELECT CAST(1709634030 AS float); -- warns
SELECT 16777217::float = 16777216::float; -- warns
SELECT 1709634030::double precision, 1.5::real;
SELECT 9223372036854775807 + 1;
SELECT 40000::smallint;
SELECT pi(), factorial(5), 1e3;
SELECT sqrt(-1);
SELECT ln(0); -- warns
SELECT 'NaN'::float8 > 1, 'Infinity'::float8 > 1e300;
SELECT count(DISTINCT v) FROM (VALUES (0::float8), (-1 * 0::float8)) t (v);
SELECT id, -rate IN (0, 7, 8, 9, 10) FROM sales;
SELECT sum(id) / count(*) FROM sales; -- warns
SELECT sum(units) / count(*) FROM sales;
SELECT sum(cost) / 7000000000 * 1000000 FROM sales; -- warns
SELECT round(100.0 * count(sent) / count(*), 1) FROM sales;
SELECT max(CASE WHEN units > 2 THEN units ELSE '0' END) FROM sales; -- warns
SELECT max(units) FROM (SELECT units FROM sales UNION ALL SELECT '0') u; -- warns
SELECT id, round(units) / 2 FROM sales; -- warns
SELECT cost::numeric || ' EUR' FROM sales; -- warns
SELECT '0.000000000004'::numeric > 0; -- warns
SELECT pg_size_pretty(l * l), pg_size_pretty(l * 1500) FROM kinds;

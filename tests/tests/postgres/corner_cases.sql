-- Statements that aim at faults of DataFusion and at differences of the dialects.
SELECT 1 FROM sales HAVING true; -- refused
SELECT * FROM (SELECT count(*) n FROM sales) t WHERE (SELECT max(id) FROM buyers) > 100;
SELECT buyer, u FROM (SELECT buyer, unnest(a) u FROM (SELECT buyer, array_agg(id) a FROM sales GROUP BY buyer) x) y ORDER BY buyer, u DESC;
SELECT DISTINCT buyer FROM (SELECT buyer, unnest(a) u FROM (SELECT buyer, array_agg(id) a FROM sales GROUP BY buyer) x) y;
SELECT id FROM buyers o WHERE EXISTS (SELECT 1 FROM kinds a LEFT JOIN (SELECT * FROM sales WHERE buyer = o.id) b ON a.id = b.id WHERE b.id IS NULL); -- refused
SELECT b.id, x.* FROM buyers b, LATERAL (SELECT DISTINCT state FROM sales WHERE buyer > b.id) x; -- refused
SELECT min(s) OVER (ORDER BY s NULLS FIRST) x FROM kinds ORDER BY x DESC NULLS LAST;
SELECT max(units) OVER (ORDER BY units NULLS FIRST) x FROM sales ORDER BY x;
SELECT array_agg(id) FROM (SELECT id FROM sales ORDER BY id DESC) t;
SELECT buyer, string_agg(id::text, ',') FROM (SELECT * FROM sales ORDER BY id DESC) t GROUP BY buyer;
SELECT id FROM (SELECT id FROM sales ORDER BY id DESC) t LIMIT 3;
WITH t AS (SELECT id FROM sales ORDER BY id DESC) SELECT id, row_number() OVER () FROM t;
SELECT buyer, corr(units, buyer), regr_r2(buyer, units), var_samp(units) FROM sales GROUP BY 1; -- warns
WITH RECURSIVE t(n, v) AS (SELECT 1, cost + 0 FROM sales WHERE id = 1 UNION ALL SELECT n + 1, v * v FROM t WHERE n < 3) SELECT * FROM t; -- warns
SELECT buyer, sum(units) AS units FROM sales GROUP BY buyer ORDER BY max(units), buyer;
SELECT id, lag(cost, 1, 0.125) OVER (ORDER BY id) FROM sales; -- refused
SELECT id, bit_xor(units) OVER (ORDER BY id ROWS CURRENT ROW) FROM sales; -- refused
SELECT id, units # units FROM sales;
SELECT id, (rate / 1e12)::numeric FROM sales; -- warns
WITH t AS (SELECT buyer, count(*) n FROM sales GROUP BY 1) SELECT n / (SELECT sum(n) FROM t) FROM t; -- warns
SELECT id, extract(day FROM (sent - sold) + (sent - sold)) FROM sales; -- warns
SELECT id, (due + interval '1 day') - due FROM sales; -- warns
SELECT id, to_char(sold AT TIME ZONE '+02:00', 'HH24') FROM sales; -- warns
SELECT id, to_char(rate, '0.99') FROM sales; -- warns
SELECT id, (doc->'to') || '{"a":1}' FROM sales; -- warns
SELECT id, doc::jsonb || '{"a":1}'::jsonb FROM sales; -- warns
SELECT id, doc->'lines'->'0' FROM sales; -- warns
SELECT id, regexp_replace(name, '[aeiou]', '<\&>', 'g') FROM buyers; -- warns
SELECT id, regexp_replace(name, 'l|lp', '') FROM buyers; -- warns
SELECT id, regexp_match(name, '(x)?(a)') FROM buyers;
SELECT id, name ~ '\<Mill' FROM buyers; -- warns
SELECT id, string_to_array(tags, ',') || '{x}' FROM buyers; -- warns
SELECT id, ARRAY[land] @> ARRAY[land] FROM buyers; -- warns
SELECT id, ARRAY[parent] < ARRAY[2] FROM buyers; -- warns
SELECT id, ARRAY[id, parent]::text FROM buyers; -- warns
SELECT id, array_to_string(ARRAY[active], ',') FROM buyers; -- warns
SELECT id, (id, name) FROM buyers; -- warns
SELECT id, (id, name)::text FROM buyers; -- refused
SELECT id, concat(ARRAY[id], 'x') FROM buyers; -- warns
SELECT id, to_hex(-id) FROM buyers; -- warns
SELECT id, sha256(name::bytea)::text FROM buyers; -- warns
SELECT id, name::bytea::text FROM buyers; -- warns
SELECT interval '1:30' minute to second; -- refused
SELECT interval '1.3 years'; -- warns
SELECT '2024-07-01 12:00 CET'::timestamptz; -- warns
SELECT '2024-01-01 23:59:59.9999999'::timestamp; -- warns
SELECT E'a\nb' ~ 'a.b'; -- warns
SELECT 99999999999999999999 + 1;
SELECT 9007199254740993.0;
SELECT round(1.005, 2); -- warns
SELECT trunc(4.35, 2); -- warns
SELECT 1 << 31; -- warns
SELECT B'101'; -- refused
SELECT '{"b":1,  "a":2}'::jsonb = '{"a":2,"b":1}'::jsonb; -- warns
SELECT factorial(5) / 7; -- warns
SELECT unnest(ARRAY[[1,2],[3,4]]); -- warns
SELECT U&'\0041'; -- refused
SELECT id, (f::real)::numeric FROM kinds; -- warns
SELECT id, sqrt(abs(r)) FROM kinds; -- warns
SELECT id, s << 20 FROM kinds; -- warns
SELECT count(*) FROM sales HAVING (SELECT max(id) FROM buyers) > 100;
SELECT * FROM (SELECT 'a' k, count(*) FROM sales UNION ALL SELECT 'b', count(*) FROM buyers) t WHERE k = 'a';
SELECT state, count(*) FROM sales GROUP BY ROLLUP (state) HAVING (SELECT max(id) FROM buyers) > 100;
SELECT tags, t, count(*) FROM (SELECT tags FROM buyers GROUP BY tags) b, unnest(string_to_array(tags, ',')) t GROUP BY 1, 2 ORDER BY 1, 2;
SELECT buyer, unnest(array_agg(id)) u FROM sales GROUP BY buyer ORDER BY buyer, u DESC;
SELECT id, (SELECT count(*) FROM (SELECT DISTINCT state FROM sales WHERE buyer % 2 = buyers.id) t) FROM buyers;
SELECT id, (SELECT count(*) FROM kinds k LEFT JOIN sales s ON s.id = k.id AND s.buyer = buyers.id) FROM buyers; -- refused
SELECT id, (SELECT count(*) FROM kinds k LEFT JOIN (SELECT id FROM sales WHERE buyer = buyers.id) s ON s.id = k.id) FROM buyers; -- refused
SELECT id, (SELECT string_agg(id::text, ',') FROM (SELECT id FROM sales WHERE buyer = buyers.id ORDER BY id) t) FROM buyers;
SELECT id, (regexp_match(email, '^(x)?(\w+)@'))[2] FROM buyers;
SELECT id, substring(email FROM '(x)?(a)') FROM buyers;
WITH t AS (SELECT buyer, sum(cost) c FROM sales GROUP BY 1 ORDER BY c DESC) SELECT * FROM t LIMIT 3;
SELECT DISTINCT ON (buyer) buyer, id FROM (SELECT * FROM sales ORDER BY buyer, id DESC) t;
SELECT 100 * id / (SELECT sum(id) FROM sales) FROM sales; -- warns
SELECT (SELECT sum(id) FROM sales) / 7; -- warns
WITH p AS (SELECT 1.19 AS vat) SELECT id, round(cost * vat, 2) FROM sales, p; -- warns
SELECT id, round(cost * vat, 2) FROM sales, (VALUES (1.19)) p(vat); -- warns
SELECT id, round(cost * CASE WHEN id > 0 THEN 1.19 ELSE 1 END, 2) FROM sales; -- warns
SELECT id, round(1.0 * (id + 200) / 200, 2) FROM sales; -- warns
SELECT id, due + interval '1 month' - due FROM sales; -- warns
SELECT id, (due + interval '1 day')::text FROM sales; -- warns
SELECT id, (sold AT TIME ZONE '-05:00')::date FROM sales; -- warns
SELECT id, (doc->'to')::jsonb = '{"town":"Lyon","zip":"0101"}'::jsonb FROM sales; -- warns
SELECT sum(cost) FROM sales GROUP BY ROLLUP (1);
SELECT regexp_replace(E'a\nb', 'a.*', ''); -- warns
SELECT id, (doc::json -> 'score') ->> 0 FROM sales;
SELECT id, units & -units, -units | units FROM sales;
SELECT buyer, count(*) FROM (SELECT buyer, unnest(array_agg(id)) FROM sales GROUP BY 1) t GROUP BY 1;
SELECT count(*) FROM (SELECT count(*) AS n FROM sales GROUP BY id % 8 HAVING random() < 0.5) t WHERE n <> 3;
SELECT typname, typcategory FROM pg_type WHERE oid IN (16, 17, 19, 20, 25, 114, 701, 1007, 1082, 1186, 1700);
SELECT DISTINCT ON (1) buyer, id FROM sales ORDER BY 1, 2 DESC;
SELECT buyer, sum(cost) AS cost FROM sales GROUP BY buyer ORDER BY sum(cost) DESC;
SELECT 'a\b' LIKE 'a\_' ESCAPE '';
SELECT id, (SELECT count(*) FROM sales WHERE buyer = b.id HAVING count(*) > b.id) FROM buyers b;
SELECT id, (SELECT sum(units) FROM sales WHERE buyer = b.id HAVING sum(units) > b.id * 3) FROM buyers b;
SELECT id, (SELECT count(*) + b.id FROM sales WHERE buyer = b.id) FROM buyers b;
SELECT name FROM buyers b ORDER BY (SELECT max(cost) FROM sales WHERE buyer = b.id), email LIMIT 4;
SELECT id FROM sales WHERE coalesce(sent, '9999-12-31'::timestamp) > '2024-10-01'; -- refused
SELECT b.land, s.state, count(*) FROM sales s JOIN buyers b ON b.id = s.buyer GROUP BY CUBE (1, 2);
SELECT b.id, coalesce(array_agg(s.id ORDER BY s.id) FILTER (WHERE s.id IS NOT NULL), '{}') FROM buyers b LEFT JOIN sales s ON s.buyer = b.id GROUP BY b.id;
select b1_0.id from buyers b1_0 where lower(b1_0.name) like '%a%' escape '';
SELECT b.id FROM buyers AS b ORDER BY (SELECT count(*)::int FROM sales AS s WHERE b.id = s.buyer) DESC, b.id;
SELECT TIMESTAMP 'epoch' + id * 86400 * INTERVAL '1 second' FROM sales;
SELECT n FROM generate_series(1, (SELECT max(id) FROM buyers)) n WHERE NOT EXISTS (SELECT FROM sales WHERE buyer = n); -- refused
SELECT s.state, b.id FROM buyers b LEFT JOIN sales s ON buyer = b.id AND state = 'lost' ORDER BY 1, 2;
SELECT s.state, count(*) OVER (PARTITION BY s.state) FROM buyers b LEFT JOIN sales s ON buyer = b.id AND state = 'lost';
SELECT s.state, k.id FROM (SELECT * FROM sales ORDER BY state LIMIT 24) s JOIN (SELECT * FROM kinds ORDER BY id LIMIT 4) k ON k.id % 2 = s.id % 2 ORDER BY 1, 2;
SELECT k, count(*) FROM (SELECT 1 AS k FROM sales) t GROUP BY ROLLUP (k) ORDER BY k DESC;
SELECT b.id, t.* FROM buyers b LEFT JOIN LATERAL (SELECT count(*) AS n, max(units) FROM sales WHERE buyer = b.id HAVING count(*) < b.id) t ON n <> 1;
SELECT DISTINCT id % 3 FROM sales ORDER BY 1 LIMIT 2147483647;
SELECT buyer, max(id) FROM sales GROUP BY 1 ORDER BY 2 DESC LIMIT 10 OFFSET 40000000000;
SELECT id FROM buyers FULL JOIN sales USING (id) GROUP BY id ORDER BY max(id) DESC;
SELECT id FROM buyers RIGHT JOIN sales USING (id) GROUP BY id ORDER BY count(id), id;
SELECT cardinality(array_agg(n)) FROM (SELECT n FROM generate_series(1, 1000000) n ORDER BY n) t;
SELECT id, (SELECT count(*) FROM sales WHERE (buyer = b.id AND state = 'paid') OR (buyer = b.id AND units > 3)) FROM buyers b;
SELECT id, (SELECT count(*) FROM sales WHERE (1 IS NULL OR buyer = b.id) AND sold < now() AND due < current_date) FROM buyers b;
SELECT b.id, t.id FROM buyers b, LATERAL (SELECT id FROM sales WHERE NOT buyer <> b.id LIMIT NULL) t;
SELECT id, (SELECT count(*) FROM sales s WHERE b.land = (SELECT max(land) FROM buyers z WHERE z.id = s.buyer)) FROM buyers b;
SELECT id FROM buyers b WHERE EXISTS (SELECT DISTINCT 1 FROM sales WHERE buyer = b.id AND (units = b.id OR EXISTS (SELECT 1 FROM kinds k WHERE k.i = sales.id)));
SELECT b.id, x FROM buyers b, LATERAL (SELECT DISTINCT buyer AS x FROM sales WHERE buyer > b.id) t;
SELECT ARRAY(SELECT DISTINCT ON (buyer) id FROM sales ORDER BY buyer DESC, id);
SELECT b.id, t.* FROM buyers b, LATERAL (SELECT DISTINCT ON (state) state, id FROM sales WHERE buyer = b.id ORDER BY state DESC, id LIMIT 1) t;
SELECT id, (SELECT DISTINCT ON (state) id FROM sales WHERE buyer = b.id ORDER BY state DESC, id LIMIT 1) FROM buyers b;
SELECT to_json(ROW(1, 2)); -- refused
SELECT to_json(x) FROM (SELECT doc -> 'score' AS x FROM sales GROUP BY ROLLUP (1)) t;
SELECT regexp_match(name, 'a', NULL), regexp_match(name, lower(left(land, 1)), 'i') FROM buyers;
SELECT buyer, array_agg(id ORDER BY id DESC) FILTER (WHERE units > 8), string_agg(state, '' ORDER BY buyer, id), array_agg(buyer ORDER BY buyer), array_agg(id ORDER BY id, id, 1 + 1) FROM sales GROUP BY ROLLUP (1);
SELECT (SELECT count(*) FROM sales WHERE buyer = b.id) IN (SELECT id FROM kinds) FROM buyers b; -- refused
SELECT b.id, l.* FROM buyers b, LATERAL (SELECT 1 AS one, sum(units) IS NULL AS none, max(id) FROM sales WHERE buyer = b.id) l;
SELECT id, (SELECT CASE WHEN 1 = 2 THEN sum(units) ELSE 0 END FROM sales WHERE buyer = b.id) FROM buyers b;
SELECT b.id, l.* FROM buyers b LEFT JOIN LATERAL (SELECT count(*) FROM sales WHERE buyer = b.id AND false) l ON true;
SELECT (SELECT count(*) FROM kinds k, LATERAL (SELECT id FROM sales WHERE id = k.id AND buyer = buyers.id) x) FROM buyers; -- refused
SELECT id, doc -> 'score' ->> 0 FROM sales; -- warns
SELECT id, (doc -> 'score') -> (units - units) FROM sales; -- warns
SELECT '7'::jsonb -> 0 ->> -1; -- warns
SELECT id, doc -> 'score' #> '{0}', doc -> 'lines' -> 0, doc -> 'lines' -> -1 ->> 'sku', '[3]'::jsonb ->> 0 FROM sales;
SELECT jsonb_agg(DISTINCT doc -> 'score') FROM sales; -- warns
SELECT array_agg(id ORDER BY doc -> 'score', id) FROM sales; -- warns
SELECT id, unnest(ARRAY[1, 2]) FROM (SELECT id FROM sales ORDER BY id DESC) t LIMIT 2; -- warns
SELECT array_agg(u) FROM (SELECT unnest(ARRAY[id, 0]) u FROM (SELECT id FROM sales ORDER BY id DESC) t) v; -- warns
SELECT id, (SELECT count(*) FROM kinds k WHERE k.id = s.id AND s > 0) FROM sales s;
SELECT id FROM buyers b WHERE EXISTS (SELECT 1 FROM sales JOIN kinds ON kinds.id = buyer AND i = b.id);
SELECT t.id, l.n FROM buyers t, LATERAL (SELECT n FROM kinds WHERE id = t.id) l;
SELECT id, sum(id) OVER (RANGE UNBOUNDED PRECEDING), count(*) OVER (RANGE CURRENT ROW) FROM (SELECT id FROM sales ORDER BY id DESC) t;
SELECT id, sum(id) OVER (PARTITION BY buyer RANGE BETWEEN CURRENT ROW AND UNBOUNDED FOLLOWING) FROM (SELECT * FROM sales ORDER BY id) t;
SELECT round(cost * vat, 2) FROM sales, unnest(ARRAY[1.19]) p(vat); -- warns
SELECT row_to_json(buyers) FROM buyers; -- warns
SELECT json_agg(t ORDER BY id) FROM (SELECT * FROM buyers) t; -- warns
SELECT buyer FROM (SELECT buyer, sum(id) AS total FROM sales GROUP BY 1) t WHERE EXISTS (SELECT 1 FROM kinds WHERE id = t.total / 23); -- warns
SELECT id FROM (SELECT id, row_number() OVER (ORDER BY id) + 1 AS place FROM sales) t WHERE EXISTS (SELECT 1 FROM kinds WHERE id = t.place / 2);
SELECT (SELECT max(place) FROM (SELECT row_number() OVER () AS place FROM buyers) t) / 2;
SELECT m / 3 FROM (SELECT l.m, 1 AS n FROM (VALUES (1::decimal(10, 2))) t (n), LATERAL (SELECT t.n + 0 AS m) l) t; -- warns
SELECT m / 2 FROM (SELECT l.m FROM (SELECT sum(id) n FROM sales WHERE id < 3) t, LATERAL (SELECT t.n + 0 AS m) l) u; -- warns
SELECT n + 1 FROM (SELECT (SELECT count(*) + t.n FROM kinds WHERE id = t.n) AS n FROM (VALUES (1), (2), (3)) t (n)) t;
SELECT id FROM sales s WHERE EXISTS (SELECT 1 FROM kinds WHERE id < s.cost / 2 AND id > s.cost / 3);
SELECT l.id FROM buyers b, LATERAL (SELECT b.id + 1 AS id) l; -- refused
WITH RECURSIVE r (i, n) AS (SELECT 1, sum(id) FROM sales WHERE id < 3 UNION ALL SELECT i + 1, n / 2 FROM r WHERE i < 2) SELECT * FROM r; -- warns
WITH RECURSIVE r (i, doc) AS (SELECT 1, '[1]'::json UNION ALL SELECT i + 1, json_build_object('a', doc) FROM r WHERE i < 3) SELECT doc FROM r;
SELECT to_json(j) FROM (SELECT NULL AS j UNION ALL SELECT '[1]'::json) t;
SELECT (SELECT NULL WHERE false UNION ALL SELECT DATE '2026-01-31') + INTERVAL '1 hour';
SELECT CASE WHEN id = 1 THEN '2026-01-01' ELSE DATE '2026-01-31' END + INTERVAL '1 hour' FROM buyers;
SELECT CASE WHEN id = 1 THEN 0 ELSE cost END, count(*) FROM sales GROUP BY CASE WHEN id = 1 THEN 0 ELSE cost END;
SELECT max(CASE WHEN id = 1 THEN 0 ELSE 2.7 END)::int FROM sales; -- warns
SELECT greatest(row_number() OVER (ORDER BY id) - 2, 0) / 2 FROM buyers;
WITH RECURSIVE r (i, c) AS (SELECT 1, CASE WHEN id = 1 THEN 'one' ELSE t END FROM kinds UNION ALL SELECT i + 1, c FROM r WHERE i < 2) SELECT * FROM r;
SELECT round(x) FROM (SELECT 2.5::float8 x UNION ALL SELECT 1.25::numeric(6, 2)) u; -- warns
SELECT lead(id, 1, 0.0) OVER (ORDER BY id) / 2 FROM sales; -- warns
SELECT x::text FROM (SELECT 0.1::real x EXCEPT SELECT 1::float8) a; -- warns
SELECT sum(id) OVER (ORDER BY id) / row_number() OVER (ORDER BY id) FROM sales WHERE id < 3;
SELECT greatest(sum(id) OVER (ORDER BY id), row_number() OVER (ORDER BY id)) / 2 FROM sales;
SELECT extract(day FROM DATE '2026-01-03') / row_number() OVER () FROM sales WHERE id < 3;
SELECT sum(place) / 2 FROM (SELECT row_number() OVER () AS place FROM sales WHERE id < 3) t;
SELECT lag(cost, 1, 0.12345::numeric(6, 5)) OVER (ORDER BY id) FROM sales; -- warns
SELECT 1e-20::float8 > cost * 0 FROM sales;
SELECT id FROM buyers WHERE id * 1e-20::float8 IN (SELECT cost * 0 FROM sales); -- warns
SELECT TIMESTAMP '2026-01-01' UNION ALL SELECT '2026-01-01 10:00:00+02'; -- warns
SELECT greatest(TIMESTAMP '2026-01-01', '2026-01-01 10:00:00+02'); -- warns
SELECT id FROM sales WHERE (id, id) IN (SELECT 1 a, 1 b UNION SELECT 2, 3);
SELECT (DATE '2024-01-07' - DATE '2024-01-02') / row_number() OVER () FROM buyers;
SELECT sum(1) OVER () / row_number() OVER () FROM sales;
SELECT sum(id) OVER () / row_number() OVER (ORDER BY id) FROM sales; -- warns
SELECT x / (row_number() OVER () + 1) FROM (SELECT id x FROM sales INTERSECT SELECT sum(id) FROM sales WHERE id < 3) t;
SELECT (10000000000000000001 % 7) / (row_number() OVER () + 7);
SELECT x / row_number() OVER (ORDER BY x) FROM (SELECT unnest(ARRAY[1, sum(id) + 1]) x FROM sales) t;
SELECT x / row_number() OVER (ORDER BY x) FROM (VALUES (1), (round(5))) v (x);
SELECT x / row_number() OVER (ORDER BY x) FROM (VALUES (1), (5), (NULL)) v (x);
SELECT x / row_number() OVER (ORDER BY x) FROM (SELECT unnest(array_agg(id + 1)) x FROM buyers) t;
SELECT x / 2 FROM (SELECT sum(id) x FROM sales) a RIGHT JOIN (SELECT id x FROM buyers) b USING (x); -- warns
SELECT json_build_object('a', c) -> 'a' ->> 0 FROM (VALUES ('[2]'), ('[1]'::text::json)) t (c);
SELECT json_build_object('a', c) -> 'a' ->> 0 FROM (VALUES ('[2]'), ('[1]'::json::text)) t (c);
SELECT json_build_object('a', c) -> 'a' ->> 0 FROM unnest(ARRAY['[2]', '[1]']::json[]) t (c);
SELECT '1e-20'::float8 > 0::numeric(30, 2), 1e-20 = 0::numeric(30, 2), 1e40 > 1::numeric(30, 2);
SELECT 0.1 = '0.10000000000000000001'::numeric(30, 20);
SELECT '0.1'::float8 = '0.10000000000000000001'::numeric(30, 20); -- warns
SELECT CASE 0::numeric(30, 2) WHEN 1e-20 THEN 'equal' ELSE 'other' END;
SELECT c > 0::numeric(30, 2) FROM (SELECT 1e-20 c) t; -- warns
SELECT exp(-50.0) > 0::numeric(30, 2); -- warns
SELECT coalesce(1e-20, 0::numeric(30, 2)) > 0; -- warns
SELECT c * c = 1.21 FROM (SELECT 1.1 c) t; -- warns
SELECT (array_append(ARRAY[sum(x::bigint)], 1))[1] / (row_number() OVER () + 1) FROM (VALUES (1), (2)) v (x);
SELECT count(x) OVER () / (row_number() OVER () + 1) FROM (SELECT sum(id) x FROM sales) t;
SELECT (c, 1) > (0::numeric(30, 2), 1) FROM (SELECT 1e-20::float8 c) t; -- warns
SELECT c / 2 FROM (SELECT row_number() OVER (ORDER BY id) - rank() OVER () c FROM buyers) t;
SELECT (sum(n) - max(n)) / 2 FROM (SELECT row_number() OVER () n FROM (VALUES (1), (2)) v (x)) t;
SELECT c / 2 FROM (VALUES (2), (extract(day FROM DATE '2026-01-03'))) t (c); -- warns
SELECT c / (rank() OVER () + 1) FROM (VALUES (2), (extract(day FROM DATE '2026-01-03')::bigint)) t (c);
SELECT x BETWEEN '0.5'::float8 AND 1, x IN (1.0, 1e-20) FROM (SELECT '1.000000000000000001'::numeric(38, 18) x) t;
SELECT x = '0.301', x < '0.301', x IN ('0.301', '7'), x = '0.300' FROM (SELECT 0.3::numeric(12, 2) x) t;
SELECT (0::numeric(12, 2), 1) IS DISTINCT FROM (1e-20, 1), 1e-300 > 0::numeric(12, 2);
SELECT '100000000000000000000000'::numeric(38, 0) = 1e23;
SELECT sum(x) = 30.3 FROM (VALUES (10.1), (20.2)) v (x); -- warns
SELECT avg(x) > '1.333333333333333'::numeric(20, 15) FROM (VALUES (1), (1), (2)) v (x); -- warns
SELECT sum(CASE WHEN x = 2 THEN 0 ELSE 1 END) OVER (ORDER BY x) * 100 / row_number() OVER (ORDER BY x) FROM (VALUES (1), (2), (3)) v (x);
SELECT to_json(v) ->> 'count' FROM (SELECT count(*) FROM sales) v; -- warns
SELECT to_json(percentile_disc(0.5) WITHIN GROUP (ORDER BY x::jsonb)) ->> 0 FROM (VALUES ('[1]')) v (x);
SELECT count(*) FROM generate_series(1, 2.6::bigint); -- warns
SELECT count(*) FROM generate_series(1, length(to_json('[1]'::json)::text)::bigint);
SELECT greatest(0.3::numeric(12, 2), '0.301'); -- warns
SELECT ARRAY[4321.07::numeric(12, 2)] = ARRAY[4321.07]; -- warns
SELECT count(*) FROM generate_series(current_date - 2, now(), '1 day');
SELECT count(*) FROM generate_series(current_date - 7 * INTERVAL '1 day', current_date, INTERVAL '1 day');
SELECT count(*) FROM generate_series(1, 3::int), generate_series('1', 2::bigint) other;
SELECT count(*) FROM generate_series(1, NULL::int);
SELECT count(*) FROM generate_series(3, -2, -(1 + 1));
SELECT t FROM generate_series(TIMESTAMP '2024-01-01 10:00', '2024-01-01 12:00'::timestamp(6), '1 hour') t;
SELECT t FROM generate_series(DATE '2024-01-31', DATE '2023-11-01', -INTERVAL '1 month 1.5 seconds') t;
SELECT t FROM generate_series(to_timestamp(1704067200.125), to_timestamp(1704074400), '1 hour') t;
SELECT t FROM generate_series(timezone('America/Los_Angeles', TIMESTAMPTZ '2024-01-02 03:00Z')::date, DATE '2024-01-02', '1 day') t;
WITH b AS (SELECT id::bigint FROM buyers) SELECT count(*) FROM sales s WHERE EXISTS (SELECT 1 FROM b WHERE id = s.id);
WITH b AS (SELECT id::bigint FROM buyers) SELECT count(*) FROM sales NATURAL JOIN b;
WITH b AS (SELECT id::bigint FROM buyers) SELECT count(*) FROM sales JOIN b USING (id);
WITH b AS (SELECT id::bigint FROM buyers) SELECT count(*) FROM sales s, b x WHERE x.id = s.id;
SELECT count(*) FROM sales s WHERE EXISTS (SELECT 1 FROM (SELECT * FROM (SELECT id::bigint FROM buyers) a) b WHERE id = s.id);
SELECT count(*) FROM sales s WHERE EXISTS (SELECT 1 FROM (SELECT id::bigint FROM buyers WHERE buyers.id = s.buyer) b WHERE id = 3);
SELECT due, count FROM (SELECT due::timestamp, count(*) FROM sales GROUP BY 1 ORDER BY 1 LIMIT 3) t;
SELECT sum FROM (SELECT sum(id) + sum(units), sum(buyer) FROM sales) t;
SELECT * FROM (SELECT id::text FROM sales ORDER BY id LIMIT 3) t;
SELECT * FROM (SELECT id::text FROM sales ORDER BY sales.id LIMIT 3) t;
SELECT DISTINCT sold::date FROM sales ORDER BY sold::date;
SELECT id, stddev(x::float8) OVER w, variance(x::float8) OVER w FROM (VALUES (1, 1000000000), (2, 1), (3, 2), (4, 2), (5, NULL), (6, NULL)) v (id, x) WINDOW w AS (ORDER BY id ROWS 1 PRECEDING);
SELECT id, sum(x::float8) OVER w, avg(x::float8) OVER w FROM (VALUES (1, '1249.5'), (2, '0.3'), (3, '0'), (4, '0'), (5, 'NaN'), (6, '1'), (7, '2')) v (id, x) WINDOW w AS (ORDER BY id ROWS 1 PRECEDING);
SELECT id, corr(rate, units) OVER w, covar_pop(rate, units) OVER w, regr_slope(rate, id) OVER w FROM sales WINDOW w AS (ORDER BY id ROWS BETWEEN 4 PRECEDING AND 2 FOLLOWING);
SELECT id, sum(rate) FILTER (WHERE id % 3 > 0) OVER (PARTITION BY state ORDER BY id RANGE BETWEEN 9 PRECEDING AND 2 PRECEDING) FROM sales;
SELECT sum(s) FROM (SELECT sum(n::float8) OVER (ORDER BY n ROWS BETWEEN 2500 PRECEDING AND 3 FOLLOWING) s FROM generate_series(1, 6000) n) t;
SELECT x IN (0.4, 1.1) FROM (SELECT 0.4::real x) t; -- warns
SELECT sum(x::real)::float8 FROM (VALUES ('16777216'), ('1')) v (x); -- warns
SELECT (doc || '{"score": 1}') ->> 'score' FROM sales WHERE id = 1; -- warns
WITH days AS (SELECT * FROM generate_series(DATE '2024-01-01', DATE '2024-01-02', '1 day') AS day) SELECT day FROM days;
SELECT count(*) FROM sales WHERE EXISTS (SELECT 1 FROM (SELECT * FROM unnest(ARRAY[2, 3]) id) t WHERE id = sales.id);
SELECT buyer, round(corr(1700000000 + id, units)::numeric, 4) FROM sales GROUP BY buyer;
SELECT id::int, count(*) FROM sales GROUP BY id::int, id; -- refused
SELECT count(*) FROM sales s WHERE EXISTS (WITH q AS (SELECT id::bigint FROM buyers WHERE buyers.id = s.buyer) SELECT 1 FROM q WHERE id = 3);
SELECT count(*) FROM sales s WHERE EXISTS (SELECT 1 FROM (SELECT * FROM (SELECT id::bigint FROM buyers WHERE buyers.id = s.buyer) a) q WHERE id = 3);
WITH a AS (SELECT id::varchar(3) FROM buyers GROUP BY 1 ORDER BY 1), q AS (SELECT *, 1 z FROM a) SELECT count(*) FROM sales s WHERE EXISTS (SELECT 1 FROM q WHERE id::int = s.id);
SELECT count(*) FROM sales s WHERE EXISTS (SELECT 1 FROM (SELECT CASE WHEN id > 3 THEN 0 ELSE id END FROM buyers) q WHERE id = s.id);
SELECT count(*) FROM (SELECT id::text AS id FROM sales) s NATURAL JOIN (SELECT id::varchar(3) FROM buyers) b;
SELECT count(*) AS "n(all)" FROM sales s WHERE EXISTS (SELECT 1 FROM (SELECT id::varchar(3) FROM buyers) q WHERE id::int = s.id) ORDER BY "n(all)";
SELECT count(*) AS "buyers.id" FROM sales s WHERE EXISTS (SELECT 1 FROM (SELECT id::varchar(3) FROM buyers) q WHERE id::int = s.id) ORDER BY "buyers.id";
SELECT count(*) FROM sales s, (VALUES (1)) v ("max(id)") WHERE "max(id)" = 1 AND EXISTS (SELECT 1 FROM (SELECT id::varchar(3), 1 + 1 FROM buyers) q WHERE id::int = s.id);
SELECT count(*) FROM sales s WHERE EXISTS (SELECT 1 FROM (SELECT * FROM unnest(ARRAY[s.buyer]) id) t WHERE id = 3); -- refused
SELECT count(*) FROM sales s WHERE EXISTS (SELECT 1 FROM (SELECT v.*, b.id::bigint FROM buyers b, (VALUES (1)) v (one)) q WHERE id = s.id);
WITH q AS (SELECT *, count(*) OVER (PARTITION BY land) FROM buyers) SELECT count(*) FROM (SELECT id AS sale, 0 AS count FROM sales) s WHERE EXISTS (SELECT 1 FROM q WHERE q.id = sale AND count > 2);
SELECT count(*) FROM sales s WHERE buyer IN (SELECT parent FROM (SELECT *, id::text FROM buyers) q) AND id IN (SELECT id FROM kinds);
SELECT count(*) FROM sales NATURAL JOIN (SELECT v.*, b.id::bigint FROM buyers b, (VALUES (1)) v (one)) q;
SELECT count(*) FROM sales s WHERE EXISTS (SELECT 1 FROM (SELECT id.* FROM unnest(ARRAY[1, 3]) id) q WHERE id = s.id);
SELECT count(*) FROM sales s WHERE EXISTS (SELECT 1 FROM (SELECT *, 1 AS k FROM generate_series(1, 3) id, (VALUES (1)) v (one)) q WHERE id = s.id);
SELECT count(*) FROM sales NATURAL JOIN generate_series(1, 2) id;
SELECT count(*) FROM sales NATURAL JOIN unnest(ARRAY[1, 3]) id;
SELECT count(*) FROM (SELECT floor(id / 2) FROM sales) a NATURAL JOIN (SELECT floor(id), land FROM buyers) b;
SELECT count(*) FROM (SELECT substr(state, 2, 1), trim(state) FROM sales) a NATURAL JOIN (SELECT substr(email, 2, 1) FROM buyers) b;
SELECT count(*) FROM (SELECT extract(day FROM due) FROM sales) a NATURAL JOIN (SELECT extract(day FROM born) FROM buyers) b;
SELECT count(*) FROM (SELECT due AS date FROM sales) s WHERE EXISTS (SELECT 1 FROM (SELECT (ts + INTERVAL '1 day')::date FROM kinds) q WHERE date = s.date);
SELECT count(*) FROM (SELECT id AS int8, 'open' AS varchar FROM sales) s NATURAL JOIN (SELECT (id + 1)::bigint, 'open'::character varying(9) FROM buyers) b;
SELECT count(*) FROM (SELECT buyer, id + 1 FROM sales) a NATURAL JOIN (SELECT id + 9, buyer FROM sales) b;

-- Window functions.

SELECT id, row_number() OVER (PARTITION BY buyer ORDER BY sold DESC) FROM sales;
SELECT id, rank() OVER (ORDER BY cost), dense_rank() OVER (ORDER BY cost DESC) FROM sales;
SELECT id, percent_rank() OVER (ORDER BY units), cume_dist() OVER (ORDER BY units) FROM sales;
SELECT id, ntile(5) OVER (ORDER BY id) FROM sales;
SELECT id, (row_number() OVER (ORDER BY id) - 1) / 4 FROM sales;
SELECT id, row_number() OVER (ORDER BY id) % 2 FROM sales;
SELECT id, id - row_number() OVER (PARTITION BY state ORDER BY id) FROM sales;
SELECT id, row_number() OVER (ORDER BY id) - rank() OVER (ORDER BY cost) FROM sales;
SELECT id, due - row_number() OVER (ORDER BY id)::int FROM sales;
SELECT n / 5, count(*) FROM (SELECT row_number() OVER (ORDER BY id) AS n FROM sales) t GROUP BY 1;
SELECT id, lag(cost) OVER (ORDER BY id), lead(cost, 2) OVER (ORDER BY id) FROM sales;
SELECT id, lag(units, 1, 0) OVER (PARTITION BY state ORDER BY id) FROM sales;
SELECT id, lag(units, 1, buyer) OVER (PARTITION BY state ORDER BY id) FROM sales; -- refused
SELECT id, first_value(cost) OVER (PARTITION BY buyer ORDER BY id), last_value(cost) OVER (PARTITION BY buyer ORDER BY id) FROM sales;
SELECT id, nth_value(id, 2) OVER (PARTITION BY state ORDER BY id) FROM sales;
SELECT id, sum(cost) OVER (ORDER BY id) FROM sales;
SELECT id, sum(id) OVER (ORDER BY units) FROM sales;
SELECT id, count(*) OVER (), count(sent) OVER (PARTITION BY state) FROM sales;
SELECT id, avg(units) OVER (ORDER BY id ROWS BETWEEN 2 PRECEDING AND CURRENT ROW) FROM sales;
SELECT id, sum(units) OVER (ORDER BY id ROWS BETWEEN 1 FOLLOWING AND 1 FOLLOWING) FROM sales;
SELECT id, max(cost) OVER (ORDER BY id ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) FROM sales;
SELECT id, min(units) OVER (ORDER BY id ROWS BETWEEN 1 PRECEDING AND 1 FOLLOWING) FROM sales;
SELECT id, count(*) OVER (ORDER BY units RANGE BETWEEN 1 PRECEDING AND 1 FOLLOWING) FROM sales;
SELECT id, count(*) OVER (ORDER BY sold RANGE BETWEEN INTERVAL '40 days' PRECEDING AND CURRENT ROW) FROM sales;
SELECT id, count(*) OVER (ORDER BY units GROUPS 1 PRECEDING) FROM sales;
SELECT id, sum(units) FILTER (WHERE state = 'paid') OVER (ORDER BY id) FROM sales;
SELECT id, sum(units) OVER (ORDER BY id ROWS 1 PRECEDING EXCLUDE CURRENT ROW) FROM sales; -- refused
SELECT id, string_agg(state, '>') OVER (PARTITION BY buyer ORDER BY id) FROM sales; -- refused
SELECT id, sum(units) OVER w, rank() OVER w FROM sales WINDOW w AS (PARTITION BY state ORDER BY id);
SELECT id, sum(units) OVER (w ORDER BY id) FROM sales WINDOW w AS (PARTITION BY state);
SELECT state, sum(count(*)) OVER (ORDER BY state) FROM sales GROUP BY state;
SELECT id FROM (SELECT id, row_number() OVER (PARTITION BY buyer ORDER BY cost DESC, id) AS n FROM sales) t WHERE n <= 2;
SELECT id, count(*) OVER () FROM sales ORDER BY id LIMIT 3;
SELECT id, lead(id) OVER (ORDER BY id) FROM sales ORDER BY id LIMIT 3;
SELECT v, (row_number() OVER (ORDER BY v) - 1) / 2 FROM (SELECT 1 AS v UNION ALL SELECT 2.5 UNION ALL SELECT 3) u;
SELECT max(v) / row_number() OVER () FROM (SELECT 1 AS v UNION ALL SELECT f FROM kinds) u;
SELECT lag(units, 1, 0.5) OVER (ORDER BY id) FROM sales; -- refused

-- Subqueries and common table expressions.

SELECT id FROM sales WHERE units > (SELECT avg(units) FROM sales);
SELECT id FROM buyers WHERE id IN (SELECT buyer FROM sales WHERE state = 'lost');
SELECT id FROM buyers WHERE id NOT IN (SELECT buyer FROM sales);
SELECT id FROM buyers WHERE id NOT IN (SELECT buyer FROM sales WHERE buyer IS NOT NULL);
SELECT id FROM buyers b WHERE EXISTS (SELECT 1 FROM sales WHERE buyer = b.id AND cost > 50);
SELECT id FROM buyers b WHERE NOT EXISTS (SELECT 1 FROM sales WHERE buyer = b.id);
SELECT id FROM buyers b WHERE active OR EXISTS (SELECT 1 FROM sales WHERE buyer = b.id AND units > 8);
SELECT id FROM buyers b WHERE EXISTS (SELECT 1 FROM sales WHERE buyer = b.id LIMIT 1);
SELECT id FROM buyers b WHERE EXISTS (SELECT state FROM sales WHERE buyer = b.id GROUP BY state HAVING count(*) > 1);
SELECT id FROM buyers b WHERE EXISTS (SELECT state FROM sales WHERE buyer = b.id GROUP BY ROLLUP (state)); -- refused
SELECT id FROM buyers b WHERE 2 IN (SELECT row_number() OVER (ORDER BY id) FROM sales WHERE buyer = b.id);
SELECT id FROM sales s WHERE cost = (SELECT max(cost) FROM sales WHERE buyer = s.buyer);
SELECT id FROM sales WHERE units > ALL (SELECT id FROM buyers);
SELECT id FROM sales WHERE units < ANY (SELECT parent FROM buyers);
SELECT id FROM sales WHERE units <> ALL (SELECT parent FROM buyers);
SELECT id FROM sales s WHERE units >= ALL (SELECT units FROM sales WHERE buyer = s.buyer);
SELECT id FROM sales s WHERE units < ANY (SELECT units FROM sales WHERE buyer = s.buyer);
SELECT id FROM sales WHERE units >= ALL (SELECT units FROM sales WHERE units IS NOT NULL);
SELECT id FROM buyers b WHERE 0 = ANY (SELECT count(*) FROM sales WHERE buyer = b.id);
SELECT id FROM buyers b WHERE 1 < ALL (SELECT count(*) FROM sales WHERE buyer = b.id);
SELECT id FROM sales WHERE (buyer, sold) IN (SELECT buyer, max(sold) FROM sales GROUP BY 1);
SELECT id, (SELECT count(*) FROM sales WHERE buyer = buyers.id) FROM buyers;
SELECT id, (SELECT coalesce(sum(cost), 0) FROM sales WHERE buyer = buyers.id) FROM buyers;
SELECT id, (SELECT max(id) FROM sales) - id FROM buyers;
SELECT id, (SELECT id FROM sales WHERE false) FROM buyers;
SELECT id, (SELECT id FROM sales) FROM buyers;
SELECT id, EXISTS (SELECT 1 FROM sales WHERE buyer = buyers.id) FROM buyers;
SELECT id, id IN (SELECT buyer FROM sales) FROM buyers;
SELECT id, CASE WHEN NOT EXISTS (SELECT 1 FROM sales WHERE buyer = buyers.id) THEN 'new' END FROM buyers;
SELECT id, (SELECT state FROM sales WHERE buyer = buyers.id ORDER BY sold DESC LIMIT 1) FROM buyers;
SELECT id, (SELECT name FROM buyers WHERE buyers.id = buyer) FROM sales;
SELECT id, (SELECT sum(cost) FROM sales p WHERE p.id <= sales.id) FROM sales; -- refused
SELECT id, (SELECT count(*) FROM sales p WHERE date_trunc('month', p.sold) = date_trunc('month', sales.sold)) FROM sales;
SELECT id, (SELECT count(*) FROM (SELECT * FROM sales p WHERE p.units::boolean = (sales.id > 3)) t) FROM sales;
SELECT EXISTS (SELECT 1 FROM sales WHERE cost < 0);
SELECT b.id, n FROM buyers b, LATERAL (SELECT count(*) AS n FROM sales WHERE buyer = b.id) t;
SELECT b.id, t.id FROM buyers b LEFT JOIN LATERAL (SELECT id FROM sales WHERE buyer = b.id ORDER BY sold LIMIT 1) t ON true;
SELECT id, total FROM sales, LATERAL (SELECT cost * units AS total) t;
WITH totals AS (SELECT buyer, sum(cost) AS total FROM sales GROUP BY 1) SELECT buyer FROM totals WHERE total = (SELECT max(total) FROM totals);
WITH a (n) AS (SELECT id FROM buyers), b AS (SELECT n * 2 AS n FROM a) SELECT n FROM a JOIN b USING (n);
WITH sales AS (SELECT id FROM sales WHERE id < 3) SELECT id FROM sales;
WITH r AS MATERIALIZED (SELECT random() AS v) SELECT a.v = b.v FROM r a, r b; -- refused
WITH RECURSIVE up (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM up WHERE n < 5) SELECT n FROM up;
WITH RECURSIVE tree AS (SELECT id, 0 AS depth FROM buyers WHERE parent IS NULL UNION ALL SELECT b.id, depth + 1 FROM buyers b JOIN tree ON b.parent = tree.id) SELECT * FROM tree;
SELECT b.id, t.* FROM buyers b, LATERAL (SELECT id AS sale, cost * 2 FROM sales WHERE buyer = b.id AND units > 1 ORDER BY sold DESC LIMIT 2) t;
SELECT b.id, t.n FROM buyers b LEFT JOIN LATERAL (SELECT id AS n FROM sales WHERE b.parent = buyer ORDER BY 1 LIMIT 1 OFFSET 1) t ON t.n > 10;
SELECT b.id, x.id, y.id FROM buyers b JOIN LATERAL (SELECT * FROM sales WHERE buyer = b.id ORDER BY id LIMIT 1) x ON true LEFT JOIN LATERAL (SELECT id FROM sales WHERE state = x.state AND units % 2 = b.id % 2 ORDER BY id DESC LIMIT 1) y ON true;
SELECT b.id, t.* FROM buyers b LEFT JOIN LATERAL (SELECT 1 AS found FROM sales WHERE buyer = b.id LIMIT 1) t ON true;
SELECT b.id, t.* FROM buyers b LEFT JOIN LATERAL (SELECT array_agg(id) AS ids, count(*) FROM (SELECT id FROM sales WHERE buyer = b.id ORDER BY sold DESC LIMIT 2) s) t ON true;
SELECT b.id, t.id FROM buyers b, LATERAL (SELECT id FROM sales WHERE buyer = b.id AND id > b.parent ORDER BY sold LIMIT 1) t; -- refused
SELECT b.id, count(s) FROM buyers b LEFT JOIN sales s ON buyer = b.id GROUP BY 1;
SELECT count(t.*) FROM kinds k LEFT JOIN (SELECT s.*, b.id AS owner FROM buyers b LEFT JOIN sales s ON false) t ON owner = k.id; -- refused
SELECT count(land) FROM buyers land;

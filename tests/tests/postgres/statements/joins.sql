-- Joins, set operations and order.

SELECT s.id, name FROM sales s JOIN buyers b ON b.id = s.buyer;
SELECT s.id, name FROM sales s LEFT JOIN buyers b ON b.id = s.buyer AND active;
SELECT s.id, name FROM sales s RIGHT JOIN buyers b ON b.id = s.buyer;
SELECT s.id, b.id FROM sales s FULL JOIN buyers b ON b.id = s.buyer;
SELECT b.id FROM buyers b LEFT JOIN sales s ON b.id = s.buyer WHERE s.id IS NULL;
SELECT b.id, count(s.id), coalesce(sum(cost), 0) FROM buyers b LEFT JOIN sales s ON b.id = s.buyer GROUP BY b.id;
SELECT count(*) FROM sales, buyers WHERE buyer = buyers.id OR units = parent;
SELECT count(*) FROM sales CROSS JOIN buyers;
SELECT a.id, b.name, c.name FROM buyers a LEFT JOIN buyers b ON b.id = a.parent LEFT JOIN buyers c ON c.id = b.parent;
SELECT a.id, b.id FROM sales a JOIN sales b ON a.buyer = b.buyer AND a.sold < b.sold;
SELECT id, name, state FROM sales JOIN buyers USING (id);
SELECT id, name FROM sales LEFT JOIN buyers USING (id);
SELECT id, name FROM buyers RIGHT JOIN sales USING (id);
SELECT id, b.id, s.id FROM buyers b FULL JOIN sales s USING (id);
SELECT id FROM buyers FULL JOIN sales USING (id) WHERE id > 20 ORDER BY id;
SELECT id % 2, count(id) FROM buyers FULL JOIN sales USING (id) GROUP BY id % 2;
SELECT id, count(*) FROM buyers FULL JOIN sales USING (id) GROUP BY id ORDER BY id DESC;
SELECT id, t, name FROM kinds FULL JOIN buyers USING (id) FULL JOIN sales USING (id);
SELECT * FROM (SELECT id, state FROM sales) s LEFT JOIN (SELECT id, name FROM buyers) b USING (id);
SELECT * FROM (SELECT id, name FROM buyers) b FULL JOIN (SELECT id, state FROM sales) s USING (id);
SELECT * FROM (SELECT id, name FROM buyers) b JOIN (SELECT id, state FROM sales) s USING (id);
SELECT * FROM (SELECT name, id FROM buyers) b JOIN (SELECT state, id FROM sales) s USING (id);
SELECT s.* FROM (SELECT id, name FROM buyers) b RIGHT JOIN (SELECT id, state FROM sales) s USING (id);
SELECT count(*) FROM sales NATURAL JOIN buyers;
SELECT id FROM buyers NATURAL FULL JOIN sales;
SELECT s.id, s.* FROM (SELECT id, state FROM sales) s;
SELECT *, id, id + 1 FROM (SELECT id, state FROM sales) s;
SELECT id, id, 1, 1 FROM buyers;
SELECT id FROM buyers UNION SELECT units FROM sales;
SELECT land FROM buyers UNION ALL SELECT state FROM sales;
SELECT parent FROM buyers INTERSECT SELECT units FROM sales;
SELECT buyer FROM sales EXCEPT SELECT parent FROM buyers;
SELECT buyer FROM sales EXCEPT ALL SELECT parent FROM buyers;
SELECT buyer FROM sales INTERSECT ALL SELECT parent FROM buyers;
SELECT 1 UNION SELECT 2 INTERSECT SELECT 3;
SELECT cost FROM sales UNION SELECT 4321.07;
SELECT id, NULL FROM buyers UNION ALL SELECT id, cost FROM sales ORDER BY 1, 2 LIMIT 5;
(SELECT id FROM sales ORDER BY id LIMIT 2) UNION ALL (SELECT id FROM sales ORDER BY id DESC LIMIT 2);
SELECT id FROM sales ORDER BY cost, id;
SELECT id FROM sales ORDER BY cost DESC, id;
SELECT id FROM sales ORDER BY cost NULLS FIRST, id DESC LIMIT 5 OFFSET 2;
SELECT id FROM sales ORDER BY id OFFSET 20 ROWS FETCH FIRST 2 ROWS ONLY;
SELECT units FROM sales ORDER BY units FETCH FIRST 1 ROWS WITH TIES; -- refused
SELECT id FROM sales ORDER BY id LIMIT ALL;
SELECT id FROM sales LIMIT 0;
SELECT -id AS id FROM sales ORDER BY id LIMIT 3;
SELECT -id AS id FROM sales ORDER BY id + 0 LIMIT 3;
SELECT id::text FROM sales ORDER BY sales.id;
SELECT id FROM sales ORDER BY CASE state WHEN 'lost' THEN 0 ELSE 1 END, id;
VALUES (1, 'a'), (2, NULL);
SELECT * FROM (VALUES (1), (2.5)) t (v);
SELECT id, name, units, x FROM sales NATURAL JOIN buyers, unnest(ARRAY[units, 4]) u (x);
SELECT id, name, x FROM buyers RIGHT JOIN sales USING (id) CROSS JOIN unnest(ARRAY[units, 4]) u (x);
SELECT b.id, count(s.*), count(b.*) FROM buyers b LEFT JOIN sales s ON buyer = b.id GROUP BY 1 ORDER BY count(s.*), 1;
SELECT count(sales.*), count(b.*) FROM sales RIGHT JOIN (SELECT id FROM buyers) b ON buyer = b.id;
SELECT count(b.*) FROM sales LEFT JOIN (SELECT id FROM buyers) b ON buyer = b.id; -- refused
SELECT count(DISTINCT s.*) FROM sales s; -- refused

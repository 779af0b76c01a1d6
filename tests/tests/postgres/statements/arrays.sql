-- Arrays and series.

SELECT * FROM generate_series(1, 4);
SELECT n FROM generate_series(1, 10, 3) n;
SELECT n FROM generate_series(5, 1, -2) AS t (n);
SELECT generate_series(1, 3); -- warns
SELECT d FROM generate_series(TIMESTAMP '2024-01-01', '2024-04-01', '1 month') d;
SELECT d::date FROM generate_series(DATE '2024-02-27', DATE '2024-03-01', INTERVAL '1 day') t (d);
SELECT count(*) FROM generate_series((SELECT min(due) FROM sales), (SELECT max(due) FROM sales), INTERVAL '1 day'); -- refused
SELECT n, count(id) FROM generate_series(0, 10) n LEFT JOIN sales ON units = n GROUP BY n;
SELECT v FROM unnest(ARRAY['a', 'b']) v;
SELECT * FROM unnest(ARRAY[1, 2], ARRAY['a']) t (n, v);
SELECT * FROM unnest(ARRAY['a', 'b']) WITH ORDINALITY t (v, n); -- refused
SELECT id, unnest(string_to_array(tags, ',')) FROM buyers;
SELECT tag, count(*) FROM buyers, unnest(string_to_array(tags, ',')) tag GROUP BY 1;
SELECT id, 'bulk' = ANY (string_to_array(tags, ',')) FROM buyers;
SELECT id, parent = ANY (ARRAY[1, 2]), parent <> ALL (ARRAY[1, 2]) FROM buyers;
SELECT id, parent = ANY ('{1,2,3}') FROM buyers;
SELECT id, land = ANY ('{SE,"DE"}'::text[]) FROM buyers;
SELECT id, id > ALL (ARRAY[2, parent]), id > ANY (ARRAY[5, parent]) FROM buyers;
SELECT id, 2 = ANY (a) FROM (SELECT id, ARRAY[id, parent] AS a FROM buyers) t;
SELECT id, string_to_array(tags, ',') @> ARRAY['food'], string_to_array(tags, ',') && ARRAY['oil', 'new'] FROM buyers;
SELECT id, array_length(string_to_array(tags, ','), 1) FROM buyers; -- warns
SELECT id, cardinality(string_to_array(tags, ',')) FROM buyers;
SELECT id, (string_to_array(tags, ','))[2] FROM buyers;
SELECT id, array_to_string(ARRAY[name, land], '|') FROM buyers;
SELECT id, array_position(ARRAY['DE', 'SE'], land) FROM buyers;
SELECT id, array_append(ARRAY[id], parent), ARRAY[id] || ARRAY[0] FROM buyers;
SELECT (ARRAY[1, 2, 3])[2:3], (ARRAY[1, 2, 3])[7];
SELECT (ARRAY[1, 2, 3])[-1]; -- warns
SELECT array_remove(ARRAY[1, 2, 1], 1); -- warns
SELECT array_replace(ARRAY[1, 2, 1], 1, 0); -- warns
SELECT ARRAY(SELECT id FROM buyers ORDER BY id);

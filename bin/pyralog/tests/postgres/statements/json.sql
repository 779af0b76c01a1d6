-- JSON.

SELECT id, doc ->> 'via' FROM sales;
SELECT id, doc -> 'via' FROM sales;
SELECT id, doc -> 'to' ->> 'town' FROM sales;
SELECT id, doc -> 'lines' -> 0 ->> 'sku', doc -> 'lines' -> -1 ->> 'sku' FROM sales;
SELECT id, doc -> 'to' FROM sales;
SELECT id, doc ->> 'missing' IS NULL, doc -> 'via' IS NULL FROM sales;
SELECT id, (doc ->> 'score')::int + 1, (doc ->> 'gift')::boolean FROM sales;
SELECT id, (doc -> 'score')::int FROM sales;
SELECT id, doc #>> '{to,zip}', doc #> '{lines,0,n}' FROM sales;
SELECT id, jsonb_extract_path_text(doc, 'to', 'town') FROM sales;
SELECT id, jsonb_array_length(doc -> 'lines') FROM sales;
SELECT id, doc ? 'gift', doc ? 'other' FROM sales;
SELECT id, doc @> '{"via": "web"}' FROM sales;
SELECT id, doc @> '{"lines": [{"sku": "a1"}]}' FROM sales;
SELECT id, jsonb_typeof(doc -> 'via'), jsonb_typeof(doc -> 'lines') FROM sales;
SELECT id, jsonb_object_keys(doc -> 'to') FROM sales;
SELECT id, jsonb_array_elements(doc -> 'lines') ->> 'sku' FROM sales;
SELECT line ->> 'sku', sum((line ->> 'n')::int) FROM sales, jsonb_array_elements(doc -> 'lines') line GROUP BY 1;
SELECT doc ->> 'via', count(*) FROM sales GROUP BY 1;
SELECT id FROM sales WHERE doc ->> 'via' = 'web' AND doc -> 'to' ->> 'zip' LIKE '01%';
SELECT id FROM sales ORDER BY doc -> 'score' DESC, id LIMIT 5; -- warns
SELECT id FROM sales WHERE doc -> 'score' > '9'; -- warns
SELECT id FROM sales ORDER BY (doc ->> 'score')::int DESC, id LIMIT 5;
SELECT land, json_agg(name ORDER BY id) FROM buyers GROUP BY 1; -- refused
SELECT id, json_build_object('id', id, 'name', name) FROM buyers; -- refused
SELECT id, to_json(name) FROM buyers; -- refused
SELECT row_to_json(t) FROM (SELECT id, name FROM buyers) t; -- refused
SELECT '{"a": {"b": [1, 2]}}'::jsonb -> 'a' -> 'b' ->> 1;
SELECT '{"a": 1, "a": [{"b": 2, "b": 3}]}'::jsonb -> 'a' -> -1 ->> 'b', '{"é": 1, "\u00e9": 2}'::jsonb ->> 'é';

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
SELECT land, json_agg(name ORDER BY id) FROM buyers GROUP BY 1;
SELECT id, json_build_object('id', id, 'name', name) FROM buyers;
SELECT id, to_json(name) FROM buyers;
SELECT row_to_json(t) FROM (SELECT id, name FROM buyers) t;
SELECT '{"a": {"b": [1, 2]}}'::jsonb -> 'a' -> 'b' ->> 1;
SELECT '{"a": 1, "a": [{"b": 2, "b": 3}]}'::jsonb -> 'a' -> -1 ->> 'b', '{"é": 1, "\u00e9": 2}'::jsonb ->> 'é';
SELECT id, json_build_array(b, s, i, l, r, f, n, t, d, ts, tz, NULL, ARRAY[i, 1]) FROM kinds;
SELECT id, jsonb_build_object('to', doc -> 'to', 'text', doc ->> 'via', id, json_build_object(), 'all', doc::jsonb, 'none', json_build_array()) FROM sales;
SELECT json_agg(t) FROM (SELECT id, doc -> 'lines' AS lines, state FROM sales ORDER BY cost, id) t;
SELECT land, jsonb_object_agg(id, name), json_agg(DISTINCT active) FROM buyers GROUP BY 1;
SELECT json_object_agg(name, id) FILTER (WHERE name IS NOT NULL) FROM buyers;
SELECT json_object_agg(name, id) FROM buyers;
SELECT id, json_build_object('sales', coalesce((SELECT json_agg(t) FROM (SELECT id, state FROM sales WHERE buyer = b.id ORDER BY id DESC) t), '[]')) FROM buyers b;
SELECT id, json_agg(line ORDER BY line ->> 'sku') FROM sales, jsonb_array_elements(doc -> 'lines') line GROUP BY 1;
SELECT b.id, to_jsonb(s.*) ->> 'state', to_json(s) IS NULL FROM buyers b LEFT JOIN sales s ON buyer = b.id;
SELECT json_agg(v ORDER BY n), json_agg(j ORDER BY n) FROM (VALUES (1, '{"a": 1}', '[1]'::json), (2, 'a"\', '2'), (3, NULL, NULL)) t (n, v, j);
SELECT json_agg(v ORDER BY n) FROM (VALUES (1, NULL), (2, '7')) t (n, v);
SELECT json_agg(v ORDER BY n) FROM (VALUES (1, NULL), (2, '7'::json)) t (n, v);
SELECT json_agg(id), to_json('NaN'::float8), to_json('\x00ff'::bytea) FROM buyers WHERE id > 99;
SELECT json_build_object('a', '1, "b": 2'::json);
SELECT '{"b": 1, "a": 2}'::jsonb = '{"a":2,"b":1}'::jsonb; -- warns
SELECT '{"b": 1, "a": 2}'::jsonb::text; -- warns
SELECT '{"b": 1}'::jsonb || '{"a": 2}'::jsonb; -- warns

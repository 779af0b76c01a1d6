-- Text and patterns.

SELECT id, upper(name), lower(name) FROM buyers;
SELECT id, initcap(name) FROM buyers;
SELECT id, length(name), char_length(name), octet_length(name), bit_length(name) FROM buyers;
SELECT id, trim(name), ltrim(name), rtrim(name) FROM buyers;
SELECT id, trim(BOTH 'al' FROM name), trim(LEADING 'A' FROM name), btrim(name, ' %') FROM buyers;
SELECT id, left(name, 3), right(name, 3), left(name, -2), right(name, -2) FROM buyers;
SELECT id, substr(name, 2), substr(name, 2, 3), substr(name, 0, 3), substr(name, -1, 4) FROM buyers;
SELECT id, substring(name FROM 3 FOR 2), substring(name FOR 2) FROM buyers;
SELECT id, substring(email FROM '@(.*)$') FROM buyers;
SELECT id, position('a' IN name), strpos(name, 'é') FROM buyers;
SELECT id, split_part(email, '@', 2), split_part(tags, ',', 5), split_part(tags, ',', -1) FROM buyers;
SELECT id, replace(name, 'a', 'oo'), replace(name, '', 'x') FROM buyers;
SELECT id, translate(name, 'aeé', 'AE') FROM buyers;
SELECT id, overlay(name PLACING '**' FROM 2 FOR 3) FROM buyers;
SELECT id, lpad(id::text, 4, '0'), rpad(name, 8, '.'), lpad(name, 3) FROM buyers;
SELECT id, repeat(land, 2), reverse(name) FROM buyers;
SELECT id, name || ' <' || email || '>' FROM buyers;
SELECT id, 'no. ' || id FROM buyers;
SELECT id, 'no. ' || id + 1 FROM buyers;
SELECT id, concat(name, land), concat_ws(', ', name, land, tags) FROM buyers;
SELECT id, ascii(name), chr(64 + id) FROM buyers;
SELECT id, starts_with(name, 'Al') FROM buyers;
SELECT id, md5(email) FROM buyers;
SELECT id, name::varchar(3) FROM buyers;
SELECT id, land::char(1) FROM buyers;
SELECT id, name::varchar, land::varchar(10) FROM buyers;
SELECT id, coalesce(nullif(tags, ''), 'none') FROM buyers;
SELECT id, name < 'D', name BETWEEN 'A' AND 'E' FROM buyers;
SELECT id, name LIKE 'A%', name LIKE '%a%', name NOT LIKE '_e%' FROM buyers;
SELECT id, name ILIKE 'b%', name ILIKE '%ZÉRO', name NOT ILIKE '%MILL' FROM buyers;
SELECT id, name LIKE '%\%%', email LIKE '%\_%' FROM buyers;
SELECT id, name LIKE '%!%%' ESCAPE '!' FROM buyers;
SELECT id, name LIKE '%', name NOT LIKE '%' FROM buyers;
SELECT id, email LIKE '%' || lower(left(name, 3)) || '%' FROM buyers;
SELECT id, name ILIKE ANY (ARRAY['a%', 'b%']) FROM buyers;
SELECT id, name ~~ 'A%', name !~~* 'b%' FROM buyers;
SELECT id, name SIMILAR TO '(A|C)%' FROM buyers;
SELECT id, name NOT SIMILAR TO '%[0-9]+' FROM buyers;
SELECT id, land SIMILAR TO '_E', land SIMILAR TO 'E', land SIMILAR TO '.E' FROM buyers;
SELECT id, name ~ '^[A-D]', name ~* '^[a-d]', name !~ '\d', name !~* 'MILL' FROM buyers;
SELECT id, name ~ '.*', name !~ '.*' FROM buyers;
SELECT id, land ~ '^(SE|DE)$', land ~* '^se$' FROM buyers;
SELECT id, email ~ 'm_l', email ~ 'a%e' FROM buyers;
SELECT id, name ~ '^[[:alpha:] ]+$' FROM buyers; -- warns
SELECT id, name ~ '\bMill' FROM buyers; -- warns
SELECT id, regexp_replace(name, '[aeiou]', '*'), regexp_replace(name, '[aeiou]', '*', 'gi') FROM buyers;
SELECT id, regexp_replace(email, '(.*)@(.*)', '\2/\1') FROM buyers;
SELECT id, regexp_replace(name, '\s+', '$1') FROM buyers; -- warns
SELECT id, regexp_replace(name, '[^[:alpha:]]', '', 'g') FROM buyers; -- warns
SELECT id, regexp_match(email, '(\w+)@(\w+)') FROM buyers;
SELECT id, (regexp_match(name, '\d+'))[1] FROM buyers;
SELECT id, regexp_like(name, 'a.*a'), regexp_count(name, 'a') FROM buyers;
SELECT id, regexp_split_to_array(tags, ',') FROM buyers;
SELECT id, regexp_split_to_table(tags, ',') FROM buyers;
SELECT id, string_to_array(tags, ',') FROM buyers;
SELECT id, quote_ident(name) FROM buyers;
SELECT E'a\tb', 'it''s', $$a'b$$, length('a\n');
SELECT name FROM buyers ORDER BY name;
SELECT name FROM buyers ORDER BY lower(name) DESC NULLS LAST;
SELECT min(name), max(name) FROM buyers;
SELECT 'A0000000-0000-4000-8000-000000000001'::uuid::text; -- warns
SELECT upper(name || 'ß') FROM buyers; -- warns
SELECT lower('ΟΔΟΣ'); -- warns
SELECT upper(replace(name || 'ß', 'ß', 'SS')) FROM buyers;
SELECT id, regexp_substr(email, '@(\w+)'), num_nulls(name, land), num_nonnulls(born, parent, 1) FROM buyers;
SELECT coalesce(cost, 0)::text FROM sales; -- warns
SELECT round(coalesce(cost, 0), 2)::text FROM sales;
SELECT pg_total_relation_size('sales'); -- warns

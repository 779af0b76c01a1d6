-- Made-up rows. PostgreSQL runs this file, and the tests copy each table to a log.

CREATE TABLE buyers (id integer, name text, email text, land text, born date, active boolean, parent integer, tags text);
INSERT INTO buyers VALUES
    (1, 'Alpha Mill', 'mill@alpha.example', 'SE', '1970-01-31', true, NULL, 'wood,bulk'),
    (2, 'beta bakery', 'Info@Beta.example', 'FR', '1988-02-29', false, 1, 'food'),
    (3, 'Café Zéro', 'cafe@zero.example', 'FR', '2001-12-31', NULL, 1, ''),
    (4, 'Dock 4', NULL, NULL, NULL, true, 2, NULL),
    (5, 'Ölwerk Süd', 'oel@werk.example', 'DE', '1965-07-04', true, 2, 'oil,bulk,old'),
    (6, ' Farm 100% ', 'farm_6@farm.example', 'SE', '1999-03-01', false, 5, 'food,bulk'),
    (7, 'Grocer''s', 'g@farm.example', 'DE', '2010-10-10', NULL, NULL, 'food'),
    (8, NULL, 'none@alpha.example', 'JP', '1992-06-15', false, 7, 'new'),
    (9, 'Ink-and-Paper', 'ink@paper.example', 'SE', '1970-01-31', true, 7, 'wood');

CREATE TABLE sales (
    id bigint, buyer integer, state text, units integer, cost decimal(10, 2), rate float8,
    sold timestamptz, sent timestamp, due date, doc jsonb
);
INSERT INTO sales
SELECT n, nullif(n * 5 % 8, 0), (ARRAY['open', 'paid', 'paid', 'lost', NULL])[1 + n % 5], nullif(n * 7 % 11, 9),
    (ARRAY[1.15, 19.99, 2.50, 4321.07, 0.10, NULL, -3.50, 100.00, 0.50])[1 + n % 9],
    (ARRAY[0.05, 0.25, 0, NULL, 0.15, 2.5, 0.125])[1 + n % 7],
    sold, CASE WHEN n % 6 > 0 THEN sold + n * INTERVAL '3 hours 17 minutes 1.25 seconds' END,
    CASE WHEN n <> 13 THEN sold::date + n END,
    CASE WHEN n <> 4 THEN jsonb_build_object(
        'via', (ARRAY['web', 'shop', NULL])[1 + n % 3], 'score', n * 13 % 24, 'gift', n % 4 = 0,
        'to', jsonb_build_object('town', (ARRAY['Malmö', 'Lyon'])[1 + n % 2], 'zip', '0' || 100 + n),
        'lines', jsonb_build_array(jsonb_build_object('sku', 'a' || n % 3, 'n', n), jsonb_build_object('sku', 'b', 'n', 1))
    ) END
FROM generate_series(1, 24) n,
    LATERAL (SELECT TIMESTAMPTZ '2023-12-31 23:30' + (n - 1) * INTERVAL '15 days 21 hours 7 minutes 30.75 seconds') t (sold);

-- One column for each type of a schema.
CREATE TABLE kinds (
    id integer, b boolean, s smallint, i integer, l bigint, r real, f float8, n decimal(12, 3), t text,
    d date, ts timestamp, tz timestamptz
);
INSERT INTO kinds VALUES
    (1, true, 1, 2, 3, 0.5, 2.5, 2.5, 'abc', '2024-01-31', '2024-01-31 00:00', '2024-01-30 00:00'),
    (2, false, -7, -3, -100, -1.5, -0.75, -1.125, 'Äb c', '2024-02-29', '2024-03-31 01:30:15.5', '2024-02-29 23:59:59.75'),
    (3, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL, NULL),
    (4, true, 0, 0, 0, 0, 0, 0, '', '1969-12-31', '1969-12-31 23:59:59.25', '1970-01-01 00:00'),
    (5, NULL, 2, NULL, 16777217, NULL, 4321.07, 4321.07, NULL, '2021-01-03', NULL, '2021-01-03 12:00'),
    (6, false, NULL, 7, NULL, 3, NULL, NULL, '1%_', NULL, '2000-06-15 12:00', NULL),
    (7, true, 100, 100, 7, 100, 7, 7, 'abc ', '2023-12-31', '2023-12-31 18:00', '2024-01-02 06:00');

CREATE TABLE orders (id serial, name text);
CREATE TABLE steps (id serial, name text);
INSERT INTO steps (name) VALUES ('import started');
-- Much longer than the health check allows.
SELECT pg_sleep(30);
INSERT INTO steps (name) VALUES ('import finished');

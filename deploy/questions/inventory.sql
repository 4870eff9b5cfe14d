-- Questions for DuckDB about the newest run of an inventory. Put its bucket and folder here.
SET VARIABLE files = (
  SELECT ['s3://reports/' || file.key FOR file IN files] FROM read_json('s3://reports/cluster/*/manifest.json')
  ORDER BY creationTimestamp DESC LIMIT 1);
CREATE OR REPLACE VIEW objects AS FROM read_parquet(getvariable('files'), hive_partitioning = false);

-- What does each bucket cost, by tier?
SELECT bucket, tier, count(*) AS objects, sum(size) AS bytes, sum(month_usd) AS usd FROM objects GROUP BY ALL ORDER BY usd DESC;

-- What has nobody used for half a year?
SELECT tier, sum(size) AS bytes, sum(month_usd) AS usd FROM objects
WHERE coalesce(last_read_date, last_modified_date) < now() - INTERVAL 180 DAY GROUP BY tier;

-- Which folders cost most?
SELECT bucket, split_part(key, '/', 1) AS folder, sum(month_usd) AS usd FROM objects GROUP BY ALL ORDER BY usd DESC LIMIT 20;

-- What does each team pay?
SELECT tags ->> 'team' AS team, sum(month_usd) AS usd FROM objects GROUP BY team ORDER BY usd DESC;

-- What is read most?
SELECT bucket, key, tier, reads_30d FROM objects WHERE reads_30d > 0 ORDER BY reads_30d DESC LIMIT 20;

-- What is stored several times?
SELECT min(key) AS example, count(*) AS times, size * (count(*) - 1) AS spare_bytes FROM objects
GROUP BY e_tag, size HAVING times > 1 ORDER BY spare_bytes DESC LIMIT 20;

-- In which month was it written?
SELECT strftime(last_modified_date, '%Y-%m') AS month, sum(size) AS bytes FROM objects GROUP BY month ORDER BY month;

-- What kinds of files are there?
SELECT content_type, count(*) AS objects, sum(size) AS bytes FROM objects GROUP BY ALL ORDER BY bytes DESC LIMIT 20;

-- What is not encrypted?
SELECT bucket, count(*) AS objects FROM objects WHERE encryption_status = 'NOT-SSE' GROUP BY bucket;

-- Where is a file of which I know a part of the name?
SELECT bucket, key, size FROM objects WHERE key ILIKE '%invoice%' LIMIT 100;

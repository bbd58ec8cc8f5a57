// Go's two drivers for PostgreSQL at the port in the first argument. The statements have the forms that Grafana's
// built-in source sends: it looks up the version, tables and columns, and expands its macros for time.
package main

import (
	"context"
	"database/sql"
	"fmt"
	"log"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	_ "github.com/jackc/pgx/v5/stdlib"
	_ "github.com/lib/pq"
)

const inSearchPath = `quote_ident(table_schema) IN (
	SELECT CASE WHEN trim(s[i]) = '"$user"' THEN user ELSE trim(s[i]) END
	FROM generate_series(
		array_lower(string_to_array(current_setting('search_path'), ','), 1),
		array_upper(string_to_array(current_setting('search_path'), ','), 1)
	) AS i, string_to_array(current_setting('search_path'), ',') s)`

const timeFilter = `"time" BETWEEN '2024-03-31T00:00:00Z' AND '2024-03-31T00:09:59.999999999Z'`

const panel = `SELECT floor(extract(epoch from "time")/300)*300 AS "time", site AS metric, avg(temperature)
	FROM press WHERE ` + timeFilter + ` AND site IN ('ulm') GROUP BY 1, 2 ORDER BY 1`

func columnsOf(table string) string {
	return strings.ReplaceAll(`SELECT quote_ident(column_name) AS "column", data_type AS "type"
		FROM information_schema.columns
		WHERE CASE WHEN array_length(parse_ident(TABLE), 1) = 2
			THEN quote_ident(table_schema) = (parse_ident(TABLE))[1]
				AND quote_ident(table_name) = (parse_ident(TABLE))[2]
			ELSE quote_ident(table_name) = TABLE AND `+inSearchPath+` END
		ORDER BY ordinal_position LIMIT 2`, "TABLE", "'"+table+"'")
}

// The rows that each statement must return.
var expected = map[string]string{
	`SELECT current_setting('server_version_num')::int/100 as version`:  "[1800]",
	`SELECT extversion FROM pg_extension WHERE extname = 'timescaledb'`: "",

	`SELECT CASE WHEN ` + inSearchPath + ` THEN quote_ident(table_name)
		ELSE quote_ident(table_schema) || '.' || quote_ident(table_name) END AS "table"
	FROM information_schema.tables WHERE quote_ident(table_schema) NOT IN ('information_schema', 'pg_catalog')
	ORDER BY CASE WHEN ` + inSearchPath + ` THEN 0 ELSE 1 END, 1`: `[all_devices][all_series][press][lab."Probe"][lab.all_devices][lab.all_series]`,

	columnsOf("press"):       `["time" timestamp with time zone][site text]`,
	columnsOf("works.press"): `["time" timestamp with time zone][site text]`,

	`SELECT DISTINCT site FROM press ORDER BY 1`: "[bonn][ulm]",

	`SELECT time_bucket('300.000s', "time") AS "time", max(strokes) FROM press WHERE ` + timeFilter + `
	GROUP BY 1 ORDER BY 1 LIMIT 1`: "[2024-03-31T00:00:00Z 4]",

	panel: "[1.7118432e+09 ulm 22.5][1.7118435e+09 ulm 27.5]",
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func rowsOf(database *sql.DB, query string, arguments ...any) string {
	rows, err := database.Query(query, arguments...)
	if err != nil {
		log.Fatalf("%s: %v", query, err)
	}
	defer rows.Close()
	text := ""
	for rows.Next() {
		values := make([]any, len(must(rows.Columns())))
		places := make([]any, len(values))
		for at := range values {
			places[at] = &values[at]
		}
		must(0, rows.Scan(places...))
		for at, value := range values {
			if moment, isTime := value.(time.Time); isTime {
				values[at] = moment.UTC().Format(time.RFC3339)
			}
		}
		text += fmt.Sprint(values)
	}
	return must(text, rows.Err())
}

func check(query, wanted, found string) {
	if wanted != found {
		log.Fatalf("%s: expected %s, but got %s", query, wanted, found)
	}
}

func main() {
	address := "postgres://root:root@127.0.0.1:" + os.Args[1] + "/works?sslmode=disable"
	for _, driver := range []string{"pgx", "postgres"} {
		database := must(sql.Open(driver, address))
		must(0, database.Ping())
		for query, wanted := range expected {
			check(query, wanted, rowsOf(database, query))
		}
		query := "SELECT strokes FROM press WHERE site = $1 AND time = $2"
		check(query, "[3]", rowsOf(database, query, "ulm", time.Date(2024, 3, 31, 0, 3, 0, 0, time.UTC)))
	}

	// Grafana drops a result that is not tagged as that of a SELECT.
	connection := must(pgconn.Connect(context.Background(), address))
	results := must(connection.Exec(context.Background(), panel).ReadAll())
	check(panel, "SELECT 2", results[0].CommandTag.String())
	fmt.Println("done")
}

package moldau

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"moldau.dev/moldau/internal/sql/client"
	"moldau.dev/moldau/internal/sql/restapi/wire"
)

// SQL runs statements on a node. It is safe for concurrent use.
type SQL struct {
	url  string
	http *http.Client
}

// NewSQL returns a client for the node with the given moldau.http.listener.
func NewSQL(address string) *SQL {
	return NewSQLAt("http://"+address, &http.Client{Transport: &http.Transport{MaxIdleConnsPerHost: 100}})
}

// NewSQLAt is like NewSQL for the URL of the listener, which may contain a user and a password.
func NewSQLAt(url string, httpClient *http.Client) *SQL { return &SQL{url + "/sql", httpClient} }

// Execute runs statements that end, and returns their rows as text by column name. New queries read their input from
// the beginning.
func (s *SQL) Execute(ctx context.Context, statements string) (rows []map[string]string, err error) {
	c := client.Client{Post: s.post}
	c.Session.Properties = map[string]string{"auto.offset.reset": "earliest"}
	var columns []wire.Column
	err = c.Execute(ctx, statements, func(event *wire.Event) error {
		if event.Header != nil {
			columns = event.Header.Columns
		}
		if event.Row != nil {
			row := map[string]string{}
			for i, value := range event.Row {
				text := string(value)
				_ = json.Unmarshal(value, &text) // A value that is not a string keeps its JSON form.
				row[columns[i].Name] = text
			}
			rows = append(rows, row)
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", statements, err)
	}
	return rows, nil
}

// CheckRunning returns an error unless there are exactly so many persistent queries, and all of them are running.
func (s *SQL) CheckRunning(ctx context.Context, queries int) error {
	rows, err := s.Execute(ctx, "SHOW QUERIES;")
	for _, row := range rows {
		if row["State"] != "RUNNING" {
			return fmt.Errorf("a query is not running: %v", row)
		}
	}
	if err == nil && len(rows) != queries {
		return fmt.Errorf("there are %d queries instead of %d", len(rows), queries)
	}
	return err
}

func (s *SQL) post(ctx context.Context, path string, body []byte) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, s.url+path, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/json")
	return s.http.Do(req)
}

package doctor

import (
	"cmp"
	"context"
	"errors"
	"net/http"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client/admin"
)

const queriesCommand = "moldau sql -e 'SHOW QUERIES'"

// Query holds the parts of the SQL service's JSON for a query that the checks need.
type Query struct {
	ID      string
	Group   string `json:"consumerGroupId"`
	Details struct {
		State, Error, WaitingFor string
		Mirror                   string
		IsCopied                 bool `json:"copied"`
		IsPartial                bool `json:"partial"`
		Lag                      *int64
		EarlierSkips             admin.Skips
	} `json:"moldau"`
}

// queries returns the queries of a SQL service that the user may see.
func (s Service) queries(ctx context.Context) ([]Query, error) {
	var results []struct{ QueryDescriptions []Query }
	err := s.send(ctx, http.MethodPost, "/ksql", []byte(`{"ksql": "SHOW QUERIES EXTENDED;"}`), &results)
	if err != nil || len(results) == 0 {
		return nil, cmp.Or(err, errors.New("the SQL service has returned no result"))
	}
	return results[0].QueryDescriptions, nil
}

func checkQueries(e *examination) {
	e.omitHiddenTopics() // They can hide queries, or the SQL service itself.
	if err := e.Queries.Err; err != nil {
		e.omitAll(explain(err, "permission to list the SQL queries"))
	}
	var failing, copied, waiting, paused []string
	for _, q := range e.Queries.Value {
		switch d := q.Details; {
		case d.Mirror != "": // The queries of a standby cluster cannot run.
		case d.IsCopied:
			copied = append(copied, q.ID)
		case d.State == "ERROR":
			failing = append(failing, q.ID+": "+d.Error)
		case d.WaitingFor != "":
			waiting = append(waiting, q.ID+": waits for "+d.WaitingFor)
		case d.IsPartial:
			e.omitAll("a node that runs the query " + q.ID + " does not respond")
		case d.State == "PAUSED" && d.Lag == nil:
			e.omitAll("the lag of the query " + q.ID + " is unknown")
		case d.State == "PAUSED" && *d.Lag > 0:
			paused = append(paused, q.ID+": "+human.Count(*d.Lag, "offset")+" behind")
		}
	}
	report := func(severity Severity, affected []string, participle, hint string) {
		if len(affected) > 0 {
			e.report(Finding{
				Severity: severity, Summary: counted(len(affected), "SQL query", "is", "are") + " " + participle,
				Risk:     "The results are out of date. Records that expire in the sources in the meantime are lost.",
				Affected: affected, Hint: hint, Command: queriesCommand,
			})
		}
	}
	report(Warning, failing, "failing", "Remove the cause that the error names. The query then continues by itself.")
	report(Warning, copied, "paused after a restore or a copy from another cluster",
		"Run RESUME for each query that should run in this cluster. Run PAUSE or TERMINATE for the others.")
	report(Warning, waiting, "waiting for a writer that makes no progress",
		"Resume or repair the query or application that it waits for. If that one is no longer used, remove it.")
	report(Info, paused, "paused with unread records", "Run RESUME for each query whose results are still needed.")
}

package admin

import (
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/kafka"
)

// storedWork finds the persistent queries and the connectors of users.
type storedWork struct{ sql, connect *cmdline.Service }

// job is a persistent query or a connector.
type job struct{ name, creator string }

// report prints the work that stops if the credentials are deleted. A failure is only a warning, because nothing must
// keep an administrator from locking a user out.
func (w storedWork) report(ctx context.Context, s *session, deleted []admin.DeletedCredential) {
	principals, err := lockedOut(ctx, s.admin, deleted)
	var topics kadm.TopicDetails
	if err == nil && len(principals) > 0 {
		topics, err = kadm.NewClient(s.kafka).ListTopicsWithInternal(ctx)
	}
	if err != nil {
		s.env.Warning("cannot list the queries and connectors of the users: " + err.Error())
	}
	if err != nil || len(principals) == 0 {
		return
	}
	for _, kind := range []struct {
		noun, topicPrefix, takeOver string
		service                     *cmdline.Service
		list                        func(context.Context) ([]job, error)
	}{
		{"query", kafka.SQLPrefix, "ALTER QUERY ID OWNER TO CURRENT_USER", w.sql, w.queries},
		{"connector", kafka.ConnectTopicPrefix, "'moldau connectors alter NAME --take-over'", w.connect, w.connectors},
	} {
		// A service without topics has never been used, and a request would start it.
		isOwn := func(topic string) bool { return strings.HasPrefix(topic, kind.topicPrefix) }
		if !slices.ContainsFunc(topics.Names(), isOwn) && !kind.service.IsNamed() {
			continue
		}
		jobs, err := kind.list(ctx)
		if err != nil {
			s.env.Warning("cannot check whether a " + kind.noun + " belongs to the users: " + err.Error())
		}
		jobs = slices.DeleteFunc(jobs, func(j job) bool { return !principals[j.creator] })
		for _, j := range jobs {
			s.env.Notef("The %s %q stops when %s is deleted.", kind.noun, j.name, j.creator)
		}
		if len(jobs) > 0 {
			s.env.Notef("To keep a %s running, take it over with %s.", kind.noun, kind.takeOver)
		}
	}
}

// lockedOut returns the principals that have no credential besides the deleted ones.
func lockedOut(ctx context.Context, cl *admin.Client, deleted []admin.DeletedCredential) (map[string]bool, error) {
	all, err := cl.ListUsers(ctx)
	principals, isDeleted := map[string]bool{}, map[admin.Credential]bool{}
	for _, d := range deleted {
		principals["User:"+d.User], isDeleted[d.Credential] = true, true
	}
	for _, c := range all {
		if !isDeleted[c] {
			delete(principals, "User:"+c.User)
		}
	}
	return principals, err
}

func (w storedWork) queries(ctx context.Context) (jobs []job, _ error) {
	var entities []struct {
		Queries []struct {
			ID      string `json:"id"`
			Details struct {
				Creator string `json:"creator"`
			} `json:"moldau"`
		} `json:"queryDescriptions"`
	}
	err := w.sql.Send(ctx, http.MethodPost, "/ksql", []byte(`{"ksql":"SHOW QUERIES EXTENDED;"}`), &entities)
	for _, e := range entities {
		for _, q := range e.Queries {
			jobs = append(jobs, job{q.ID, q.Details.Creator})
		}
	}
	return jobs, err
}

func (w storedWork) connectors(ctx context.Context) (jobs []job, _ error) {
	var names []string
	err := w.connect.Send(ctx, http.MethodGet, "/connectors", nil, &names)
	for i := 0; err == nil && i < len(names); i++ {
		var e api.Explanation
		err = w.connect.Send(ctx, http.MethodGet, "/connectors/"+url.PathEscape(names[i])+"/explain", nil, &e)
		jobs = append(jobs, job{names[i], e.Creator})
	}
	return jobs, err
}

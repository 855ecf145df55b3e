package restapi

import (
	"net/http"
	"strings"
	"time"

	"moldau.dev/moldau/internal/base/version"
	"moldau.dev/moldau/internal/sql/api"
)

// ksqlVersion is the version that the API reports. Clients such as ksql-migrations reject servers with low versions.
const ksqlVersion = "0.29.0"

func (s *server) serveInfo(w *response, r *http.Request) error {
	clusterID, err := s.ClusterID(r.Context())
	if err != nil {
		return err
	}
	status := "RUNNING"
	if !s.IsHealthy() {
		status = "ERROR"
	}
	return w.reply(http.StatusOK, object{"KsqlServerInfo": object{
		"version": ksqlVersion, "kafkaClusterId": clusterID, "ksqlServiceId": s.ServiceID, "serverStatus": status,
		"moldauVersion": version.Number,
	}})
}

func (s *server) serveMetadata(w *response, r *http.Request) error {
	clusterID, err := s.ClusterID(r.Context())
	if err != nil {
		return err
	}
	id := object{"id": "", "scope": object{
		"path": []string{}, "clusters": object{"kafka-cluster": clusterID, "ksql-cluster": s.ServiceID},
	}}
	if strings.HasSuffix(r.URL.Path, "/id") {
		return w.reply(http.StatusOK, id)
	}
	return w.reply(http.StatusOK, object{"version": ksqlVersion, "clusterId": id})
}

// serveHealth does not call the engine, so that a health check does not start it.
//
// Differs from ksqlDB: /healthcheck and /v1/metadata need a login if the cluster does, like all endpoints of a service.
// /healthcheck reports only whether the SQL process runs, and does not test the connection to Kafka. Use the node's own
// health checks for probes.
func (s *server) serveHealth(w *response, _ *http.Request) error {
	isHealthy, status := s.IsHealthy(), http.StatusOK
	if !isHealthy {
		status = http.StatusServiceUnavailable
	}
	detail := object{"isHealthy": isHealthy}
	return w.reply(status, object{
		"isHealthy": isHealthy, "serverState": "READY",
		"details": object{"metastore": detail, "kafka": detail, "commandRunner": detail},
	})
}

// serveClusterStatus lists this engine and those that run the user's queries.
//
// Differs from ksqlDB: /clusterStatus lists only the nodes that respond, without their stores and lags. Each query is a
// streams group, so `moldau streams describe` shows its tasks.
func (s *server) serveClusterStatus(w *response, r *http.Request) error {
	request := api.Request{User: s.User(r), Statement: "SHOW QUERIES;", IsReadOnly: true}
	result, err := s.Engine.Execute(r.Context(), request, new(warningOutput))
	if err != nil {
		return err
	}
	now := time.Now().UnixMilli()
	alive := object{
		"hostAlive": true, "lastStatusUpdateMs": now, "activeStandbyPerQuery": object{},
		"hostStoreLags": object{"stateStoreLags": object{}, "updateTimeMs": now},
	}
	hosts := object{s.Address: alive}
	for _, query := range result.Queries {
		for address := range query.Nodes {
			hosts[address] = alive
		}
	}
	return w.reply(http.StatusOK, object{"clusterStatus": hosts})
}

// serveStatuses lists the user's recent commands.
//
// Differs from ksqlDB: /status knows only the recent commands that the same user has sent to the same node. There is no
// queue of commands, so the response of /ksql already has the final status.
func (s *server) serveStatuses(w *response, r *http.Request) error {
	statuses, principal := object{}, s.User(r).Principal
	for _, command := range s.commands.Keys() {
		if command.principal == principal {
			statuses[command.id] = "SUCCESS"
		}
	}
	return w.reply(http.StatusOK, object{"commandStatuses": statuses})
}

func (s *server) serveStatus(w *response, r *http.Request) error {
	status, ok := s.commands.Get(ownedID{s.User(r).Principal, r.PathValue("id")})
	if !ok {
		return errorf(codeNotFound, "This node does not know the command. GET /status lists your recent commands.")
	}
	return w.reply(http.StatusOK, status)
}

// serveIsValidProperty tells ksqlDB's shell that the operator has not forbidden a property. Moldau has no such list.
func serveIsValidProperty(w *response, _ *http.Request) error { return w.reply(http.StatusOK, true) }

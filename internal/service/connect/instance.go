package connect

import (
	"cmp"
	"log/slog"
	"net/http"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/connect/api"
	"moldau.dev/moldau/internal/connect/catalog"
	"moldau.dev/moldau/internal/connect/process"
	"moldau.dev/moldau/internal/connect/restapi"
	"moldau.dev/moldau/internal/connect/worker"
	"moldau.dev/moldau/internal/service"
)

// Name is the name of the service.
const Name = service.Connect

// instance is a worker with its REST API.
type instance struct {
	Worker *worker.Worker
	http.Handler
}

// blueprint holds the parts of an instance in which a node and a standalone worker differ.
type blueprint struct {
	id       string
	settings *settings
	plugins  catalog.Catalog
	host     *service.Host
	clients  func() access.Clients
	// devices checks the passwords of the clients of tasks. If it is nil, host does so.
	devices *service.Host
	// permissions decides for the subjects that are logged in.
	permissions permissions
	// remote knows the users of a standalone worker. It is nil in a node.
	remote *access.Remote
	// rejectsAnonymous is true if devices must not connect without a login, even if the worker cannot check one.
	rejectsAnonymous bool
	// memoryPercent is the default share of the container's memory for all tasks.
	memoryPercent uint64
	level         *slog.LevelVar
}

func (b blueprint) build() *instance {
	s := b.settings
	s.worker.OwnPrincipal = b.host.OwnPrincipal()
	s.worker.IsBackground = b.host.Admission != nil
	clients := func() access.Clients {
		c := b.clients()
		c.Files = s.worker.Files
		return c
	}
	authority := &authority{
		host: b.host, devices: cmp.Or(b.devices, b.host), permissions: b.permissions,
		defaultCreator: s.String(defaultCreatorKey), rejectsAnonymous: b.rejectsAnonymous,
	}
	w := worker.New(worker.Options{
		Settings: s.worker, ID: b.id, Catalog: b.plugins, Logger: b.host.Logger, Level: b.level,
		IsDormant: b.host.Node != nil, Users: users{b.host, b.remote},
		Host: &access.Host{Clients: clients, Authority: authority},
		Runner: process.NewRunner(process.Options{
			Clients: clients, Authority: authority, Logger: b.host.Logger, Environment: s.taskEnvironment(),
			MemoryBytes: s.Long(taskMemoryKey), TotalMemoryBytes: s.totalMemory(b.memoryPercent),
			ShutdownTimeout: s.worker.ShutdownTimeout, HeartbeatTimeout: s.Millis(heartbeatTimeoutKey),
			Admission: b.host.Admission,
		}),
	})
	return &instance{w, restapi.New(w, restapi.Options{Authorize: b.authorizeRequest})}
}

// authorizeRequest returns the principal of a request to the REST API, if it has the cluster permission for it.
func (b blueprint) authorizeRequest(r *http.Request, needed restapi.Access) (string, error) {
	operation, err := kmsg.ACLOperationAlter, error(nil)
	switch needed {
	case restapi.Read:
		operation = kmsg.ACLOperationDescribe
	case restapi.ReadConfig:
		operation = kmsg.ACLOperationDescribeConfigs
	case restapi.Write:
		err = b.host.CheckWritable()
	}
	id := service.IdentityOf(r)
	// A standalone worker without logins serves every client, like a Java worker.
	if err == nil && (b.host.Node != nil || b.host.RequiresLogin()) {
		err = id.Authorize(r.Context(), kmsg.ACLResourceTypeCluster, service.ClusterName, operation)
	}
	if err != nil {
		return "", toAPIError(service.AsError(err))
	}
	return id.Principal, nil
}

// toAPIError converts an error to the form of Kafka Connect, in which the code is the HTTP status.
func toAPIError(e *service.Error) *api.Error { return &api.Error{Code: e.Status(), Message: e.Message} }

func errorBody(e *service.Error) any { return toAPIError(e) }

// Close implements service.Handler. The worker stops when the context of its Run method ends.
func (*instance) Close() {}

package process

import (
	"context"
	"encoding/json"
	"fmt"
	"runtime/debug"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/subprocess"
	"moldau.dev/moldau/internal/client/access"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/schema/registryclient"
	"moldau.dev/moldau/internal/schema/serde"
	"moldau.dev/moldau/internal/sql/api"
)

const (
	// grantLifetime is how long the child caches a permission, so that most pull queries need no call to the node.
	grantLifetime = time.Second
	maxGrants     = 1 << 14
	// hostCallTimeout limits the time that the node spends on one call of the child.
	hostCallTimeout = time.Minute
)

// remoteHost implements api.Host in the child.
type remoteHost struct {
	link         *subprocess.Link
	address      string
	ownPrincipal string
	masks        config.HTTP
	// grants has the times at which the node has allowed something. Denials are not cached.
	grants *lru.Cache[authorizeArgs, time.Time]
}

func newRemoteHost(l *subprocess.Link, a runArgs) *remoteHost {
	grants, _ := lru.New[authorizeArgs, time.Time](maxGrants) // It fails only for a size below 1.
	masks := config.HTTP{MaskedFields: a.MaskedFields, UnmaskedUsers: a.UnmaskedUsers}
	return &remoteHost{l, a.Address, a.OwnPrincipal, masks, grants}
}

func (h *remoteHost) ClientOptions() ([]kgo.Opt, error) {
	clients, err := subprocess.Call[access.Clients](context.Background(), h.link, methodClients, none{}, nil)
	if err != nil {
		return nil, err
	}
	return clients.Options()
}

func (h *remoteHost) Authorize(ctx context.Context, user api.User, p api.Permission) error {
	args, now := authorizeArgs{user, p}, time.Now()
	if granted, ok := h.grants.Get(args); ok && now.Sub(granted) < grantLifetime {
		return nil
	}
	_, err := subprocess.Call[none](ctx, h.link, methodAuthorize, args, nil)
	if err == nil {
		h.grants.Add(args, now)
	}
	return err
}

func (h *remoteHost) Registry(principal string) registryclient.Transport {
	return h.transport(methodRegistry, api.User{Principal: principal})
}

func (h *remoteHost) Connect(user api.User) registryclient.Transport {
	return h.transport(methodConnect, user)
}

func (h *remoteHost) transport(m subprocess.Method, user api.User) registryclient.Transport {
	return func(ctx context.Context, verb, target string, body []byte, out any) error {
		response, err := subprocess.Call[json.RawMessage](ctx, h.link, m, httpArgs{user, verb, target, body}, nil)
		if err != nil || out == nil {
			return err
		}
		return json.Unmarshal(response, out)
	}
}

func (h *remoteHost) Mask(principal, topic string) serde.Mask {
	return h.masks.MaskFor(principal, topic)
}

func (h *remoteHost) OwnPrincipal() string { return h.ownPrincipal }

func (h *remoteHost) Address() string { return h.address }

func (h *remoteHost) CallPeer(ctx context.Context, address string, message []byte) ([]byte, error) {
	return subprocess.Call[[]byte](ctx, h.link, methodCallPeer, peerArgs{address, message}, nil)
}

// serveHost handles the calls of remoteHost in the node.
func (o *Options) serveHost(ctx context.Context, request *subprocess.Request) (_ []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, hostCallTimeout)
	defer cancel()
	defer func() { // Recover as net/http does, because the call may run the handler of an HTTP service.
		if value := recover(); value != nil {
			o.Logger.Error("A call of the SQL process failed", "panic", value, "stack", string(debug.Stack()))
			err = fmt.Errorf("the node has failed to handle a call: %v", value)
		}
	}()
	switch request.Method {
	case methodClients:
		return json.Marshal(o.Clients())
	case methodAuthorize:
		return subprocess.Apply(request, func(a authorizeArgs) (none, error) {
			return none{}, o.Host.Authorize(ctx, a.User, a.Permission)
		})
	case methodRegistry:
		return subprocess.Apply(request, func(a httpArgs) (any, error) {
			return a.send(ctx, o.Host.Registry(a.User.Principal))
		})
	case methodConnect:
		return subprocess.Apply(request, func(a httpArgs) (any, error) { return a.send(ctx, o.Host.Connect(a.User)) })
	case methodCallPeer:
		return subprocess.Apply(request, func(a peerArgs) ([]byte, error) {
			return o.Host.CallPeer(ctx, a.Address, a.Message)
		})
	}
	return nil, fmt.Errorf("unknown method %d", request.Method)
}

func (a httpArgs) send(ctx context.Context, transport registryclient.Transport) (json.RawMessage, error) {
	var response json.RawMessage
	err := transport(ctx, a.Method, a.Target, a.Body, &response)
	return response, err
}

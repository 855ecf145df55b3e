package request

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/protocol"
)

// prefixAuthorizer allows only reading topics whose names begin with "a". It records the purpose of each check.
type prefixAuthorizer struct{ purposes []Purpose }

func (r *prefixAuthorizer) Authorize(_ *Context, op kmsg.ACLOperation, resource Resource, purpose Purpose) bool {
	r.purposes = append(r.purposes, purpose)
	return op == kmsg.ACLOperationRead && resource.Type == kmsg.ACLResourceTypeTopic &&
		(resource.Any || strings.HasPrefix(resource.Name, "a"))
}

func TestAuthorizeRequiresPermissionOnEveryResource(t *testing.T) {
	rc := &Context{Key: int16(kmsg.ElectLeaders), Node: Node{Authorizer: &prefixAuthorizer{}}}
	for name, test := range map[string]struct {
		op        kmsg.ACLOperation
		resources []Resource
		want      error
	}{
		"one":                   {kmsg.ACLOperationRead, []Resource{Topic("a")}, nil},
		"all resources allowed": {kmsg.ACLOperationRead, []Resource{Topic("a"), Topic("ab")}, nil},
		"one resource denied": {
			kmsg.ACLOperationRead, []Resource{Topic("a"), Topic("b")}, kerr.TopicAuthorizationFailed,
		},
		"any": {kmsg.ACLOperationRead, []Resource{AnyTopic}, nil},
		"empty topic name is not AnyTopic": {
			kmsg.ACLOperationRead, []Resource{Topic("")}, kerr.TopicAuthorizationFailed,
		},
		"another operation": {
			kmsg.ACLOperationWrite, []Resource{Topic("a")}, kerr.TopicAuthorizationFailed,
		},
		"a group": {
			kmsg.ACLOperationRead, []Resource{Group("a")}, kerr.GroupAuthorizationFailed,
		},
		"a transactional id": {
			kmsg.ACLOperationRead, []Resource{TransactionalID("a")}, kerr.TransactionalIDAuthorizationFailed,
		},
		"the cluster": {
			kmsg.ACLOperationAlter, []Resource{Cluster}, kerr.ClusterAuthorizationFailed,
		},
		"no resources": {kmsg.ACLOperationAlter, nil, nil},
	} {
		err := rc.Authorize(test.op, test.resources...)
		if !errors.Is(err, test.want) || (err == nil) != (test.want == nil) {
			t.Errorf("%s: got %v, want %v", name, err, test.want)
		}
		if err := (&Context{}).Authorize(test.op, test.resources...); err != nil {
			t.Errorf("%s: %v without an authorizer", name, err)
		}
	}
	message := protocol.Message(rc.Authorize(kmsg.ACLOperationAlter, Cluster))
	if message == nil || *message != "Request ElectLeaders needs ALTER permission." {
		t.Errorf("message %v", message)
	}
	if bits := rc.AuthorizedOperations(Topic("a")); bits != 1<<kmsg.ACLOperationRead {
		t.Errorf("operations %b", bits)
	}
}

// Each authorization method must tell the authorizer whether the permission is required or optional. The authorizer
// does not log denials of optional permissions.
func TestAuthorizerIsToldWhetherPermissionIsRequired(t *testing.T) {
	authorizer := &prefixAuthorizer{}
	rc := &Context{Node: Node{Authorizer: authorizer}}
	_ = rc.Authorize(kmsg.ACLOperationRead, Topic("b"))
	_ = rc.Allows(kmsg.ACLOperationRead, Topic("b"))
	_ = rc.AuthorizedOperations(Group("b"))
	if got := authorizer.purposes[:3]; got[0] != Required || got[1] != Optional || got[2] != Informational {
		t.Errorf("got purposes %v", got)
	}
}

// An internal error is logged, and the client receives only an error code.
func TestInternalHandlerErrorsAreLogged(t *testing.T) {
	for name, test := range map[string]struct {
		err  error
		code int16
		log  string
	}{
		"internal error":   {errors.New("disk on fire"), kerr.UnknownServerError.Code, "ERROR"},
		"canceled request": {context.Canceled, kerr.UnknownServerError.Code, "DEBUG"},
		"client error":     {kafka.Errorf(kerr.InvalidRequest, "no"), kerr.InvalidRequest.Code, "DEBUG"},
	} {
		var log bytes.Buffer
		rc := &Context{
			Node: Node{Logger: slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelDebug}))},
		}
		resp := Serve(t.Context(), rc,
			func(context.Context, *Context, *kmsg.ListGroupsRequest) (*kmsg.ListGroupsResponse, error) {
				return nil, test.err
			}, kmsg.NewPtrListGroupsRequest())
		if resp.ErrorCode != test.code || !strings.Contains(log.String(), "level="+test.log) ||
			!strings.Contains(log.String(), test.err.Error()) {
			t.Errorf("%s: %+v, logged %s", name, resp, &log)
		}
	}
}

package console

import (
	"context"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/client/admin"
)

// maxPasswordBytes limits the size of the input that holds a password.
const maxPasswordBytes = 4 << 10

func (c *call) aclResources() admin.ACLResources {
	return admin.ACLResources{
		Topics:           c.query["topic"],
		Groups:           c.query["group"],
		TransactionalIDs: c.query["transactional-id"],
		DelegationTokens: c.query["delegation-token"],
		Users:            c.query["user"],
		Mirrors:          c.query["mirror"],
		Cluster:          c.bool("cluster"),
		Prefixed:         c.bool("prefixed"),
	}
}

func listACLs(ctx context.Context, c *call) (any, error) {
	return listResult(c.admin.ListACLs(ctx, admin.ListACLsRequest{Principal: c.optionalArg(0)}))
}

func explainACL(ctx context.Context, c *call) (any, error) {
	req := admin.ExplainACLRequest{
		Principal: c.args[0], Operation: c.args[1], Resource: c.aclResources(), Host: c.text("host"),
	}
	if c.err != nil {
		return nil, c.err
	}
	explanation, err := c.admin.ExplainACL(ctx, req)
	if err != nil {
		return nil, err
	}
	explanation.Hint = withBrokers(c.id)(explanation.Hint)
	return explanation, nil
}

// createACLs returns the handler that creates ACLs with the given permission type.
func createACLs(permissionType kmsg.ACLPermissionType) func(context.Context, *call) (any, error) {
	return func(ctx context.Context, c *call) (any, error) {
		req := admin.CreateACLsRequest{
			Permission: permissionType, Principal: c.args[0], Operations: c.args[1],
			Resources: c.aclResources(), Hosts: c.list("host"),
		}
		if c.err != nil {
			return nil, c.err
		}
		return listResult(c.admin.CreateACLs(ctx, req))
	}
}

func deleteACLs(ctx context.Context, c *call) (any, error) {
	req := admin.DeleteACLsRequest{
		Deny: c.bool("deny"), Principal: c.optionalArg(0), Operations: c.optionalArg(1),
		Resources: c.aclResources(), Hosts: c.list("host"),
	}
	if c.err != nil {
		return nil, c.err
	}
	plan, err := c.admin.PlanDeleteACLs(ctx, req)
	if err != nil {
		return nil, err
	}
	return planResult(plan, c.admin.DeleteACLs(ctx, plan))
}

func listUsers(ctx context.Context, c *call) (any, error) {
	return listResult(c.admin.ListUsers(ctx))
}

// setPassword takes the password from the request body, so that it does not appear in URLs and their logs.
func setPassword(ctx context.Context, c *call) (any, error) {
	password := strings.TrimRight(c.input, "\r\n")
	if len(c.input) >= maxPasswordBytes || strings.Contains(password, "\n") {
		return nil, invalidf("the password must be a single line of less than %d bytes", maxPasswordBytes)
	}
	if err := c.admin.SetPassword(ctx, admin.SetPasswordRequest{User: c.args[0], Password: password}); err != nil {
		return nil, err
	}
	return map[string]string{"user": c.args[0]}, nil
}

func deleteUsers(ctx context.Context, c *call) (any, error) {
	plan, err := c.admin.PlanDeleteUsers(ctx, admin.DeleteUsersRequest{Selection: c.selection()})
	if err != nil {
		return nil, err
	}
	return planResult(plan, c.admin.DeleteUsers(ctx, plan))
}

func (c *call) quotaEntity() admin.QuotaEntity {
	return admin.QuotaEntity{User: c.text("user"), ClientID: c.text("client-id"), IP: c.text("ip")}
}

func listQuotas(ctx context.Context, c *call) (any, error) {
	return listResult(c.admin.ListQuotas(ctx, admin.QuotaEntity{}))
}

func setQuotas(ctx context.Context, c *call) (any, error) {
	limits, err := admin.ParseQuotaLimits(c.args)
	if err != nil {
		return nil, err
	}
	return listResult(c.admin.SetQuotas(ctx, admin.SetQuotasRequest{Entity: c.quotaEntity(), Limits: limits}))
}

func deleteQuotas(ctx context.Context, c *call) (any, error) {
	return listResult(c.admin.DeleteQuotas(ctx, admin.DeleteQuotasRequest{Entity: c.quotaEntity(), Keys: c.args}))
}

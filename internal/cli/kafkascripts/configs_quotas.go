package kafkascripts

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/jdk"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/security/scram"
)

// quotaEntityTypes maps the entity types of kafka-configs to those of the quota APIs.
var quotaEntityTypes = map[string]string{entityUsers: "user", entityClients: "client-id", entityIPs: "ip"}

// connectionQuotaKey is the only quota of IP addresses. Users and clients have all other quotas.
const connectionQuotaKey = "connection_creation_rate"

func describeQuotasAndCredentials(ctx context.Context, in *invocation, c *cluster, e configEntity) error {
	entries, err := describeQuotas(ctx, c, e)
	if err != nil {
		return err
	}
	var lines []string
	for _, entry := range entries {
		lines = append(lines, formatQuota(entry))
	}
	for _, line := range sortedSet(lines) {
		in.println(line)
	}
	if e.hasType(entityClients, entityIPs) || slices.Contains(e.names, "") {
		return nil
	}
	return describeCredentials(ctx, in, c, e.names)
}

func describeQuotas(ctx context.Context, c *cluster, e configEntity) ([]kmsg.DescribeClientQuotasResponseEntry, error) {
	if len(e.names) > len(e.types) {
		return nil, usagef("More entity names specified than entity types")
	}
	req := kmsg.NewPtrDescribeClientQuotasRequest()
	req.Strict = true
	for i, t := range e.types {
		component := kmsg.DescribeClientQuotasRequestComponent{EntityType: quotaEntityTypes[t]}
		switch {
		case i >= len(e.names):
			component.MatchType = kmsg.QuotasMatchTypeAny
		case e.names[i] == "":
			component.MatchType = kmsg.QuotasMatchTypeDefault
		default:
			component.Match = &e.names[i]
		}
		req.Components = append(req.Components, component)
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	return resp.Entries, client.ExplainCode(resp.ErrorCode, resp.ErrorMessage)
}

func formatQuota(entry kmsg.DescribeClientQuotasResponseEntry) string {
	var parts, values []string
	for _, part := range entry.Entity {
		label := strings.Replace(part.Type, "user", "user-principal", 1)
		text := "the default " + label
		if part.Name != nil {
			text = fmt.Sprintf("%s '%s'", label, *part.Name)
		}
		if part.Type == quotaEntityTypes[entityUsers] {
			parts = slices.Insert(parts, 0, text)
		} else {
			parts = append(parts, text)
		}
	}
	for _, v := range entry.Values {
		values = append(values, v.Key+"="+jdk.FormatFloat(v.Value, 64))
	}
	return fmt.Sprintf("Quota configs for %s are %s", strings.Join(parts, ", "), strings.Join(sortedSet(values), ", "))
}

func describeCredentials(ctx context.Context, in *invocation, c *cluster, users []string) error {
	req := kmsg.NewPtrDescribeUserSCRAMCredentialsRequest()
	req.Users = []kmsg.DescribeUserSCRAMCredentialsRequestUser{}
	for _, user := range users {
		req.Users = append(req.Users, kmsg.DescribeUserSCRAMCredentialsRequestUser{Name: user})
	}
	resp, err := req.RequestWith(ctx, c)
	if err != nil {
		return err
	}
	for _, result := range resp.Results {
		var credentials []string
		for _, info := range result.CredentialInfos {
			credentials = append(credentials,
				fmt.Sprintf("%v=iterations=%d", scram.Mechanism(info.Mechanism), info.Iterations))
		}
		switch result.ErrorCode {
		case kerr.ResourceNotFound.Code:
		case 0:
			in.printf("SCRAM credential configs for user-principal '%s' are %s\n",
				result.User, strings.Join(credentials, ", "))
		default:
			in.printf("Error retrieving SCRAM credential configs for user-principal '%s': ExecutionException: %s\n",
				result.User, javaString(client.ExplainCode(result.ErrorCode, result.ErrorMessage)))
		}
	}
	return client.ExplainCode(resp.ErrorCode, resp.ErrorMessage)
}

func alterQuotasOrCredentials(ctx context.Context, c *cluster, e configEntity, changes configChanges) error {
	var quotas, credentials, unknown []string
	for _, key := range changes.keys() {
		_, isMechanism := scram.Parse(key)
		switch {
		case slices.Contains(admin.QuotaKeys, key) && (key == connectionQuotaKey) == e.hasType(entityIPs):
			quotas = append(quotas, key)
		case isMechanism && !e.hasType(entityClients, entityIPs):
			credentials = append(credentials, key)
		default:
			unknown = append(unknown, key)
		}
	}
	switch {
	case unknown != nil:
		return unexpectedConfigs(e, changes, unknown)
	case credentials == nil:
		return alterQuotas(ctx, c, e, changes)
	case !e.hasName():
		return usagef("The use of --entity-default or --user-defaults is not allowed with User SCRAM Credentials " +
			"using --bootstrap-server.")
	case quotas != nil:
		return usagef("Cannot alter both quota and SCRAM credential configs simultaneously for 'users' using " +
			"--bootstrap-server.")
	default:
		return alterCredentials(ctx, c, e.names[0], changes)
	}
}

func unexpectedConfigs(e configEntity, changes configChanges, keys []string) error {
	const format = "Only %s configs can be %s for '%s' using --bootstrap-server. Unexpected config names: %s"
	verb := "added"
	if slices.Contains(changes.removed, keys[0]) {
		verb = "deleted"
	}
	set := "Set(" + strings.Join(keys, ", ") + ")"
	switch {
	case e.hasType(entityIPs):
		return usagef(format, "connection quota", "added", entityIPs, strings.Join(keys, ","))
	case e.hasType(entityClients):
		return usagef(format, "quota", verb, entityClients, set)
	default:
		return usagef(format, "quota and SCRAM credential", verb, entityUsers, set)
	}
}

func alterQuotas(ctx context.Context, c *cluster, e configEntity, changes configChanges) error {
	if err := checkQuotasExist(ctx, c, e, changes.removed); err != nil {
		return err
	}
	var entry kmsg.AlterClientQuotasRequestEntry
	for i, t := range e.types {
		part := kmsg.AlterClientQuotasRequestEntryEntity{Type: quotaEntityTypes[t]}
		if e.names[i] != "" {
			part.Name = &e.names[i]
		}
		entry.Entity = append(entry.Entity, part)
	}
	for key, text := range changes.set {
		value, err := strconv.ParseFloat(text, 64)
		if err != nil {
			return usagef("Cannot parse quota configuration value for %s: %s", key, text)
		}
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Value: value})
	}
	for _, key := range changes.removed {
		entry.Ops = append(entry.Ops, kmsg.AlterClientQuotasRequestEntryOp{Key: key, Remove: true})
	}
	req := kmsg.NewPtrAlterClientQuotasRequest()
	req.Entries = append(req.Entries, entry)
	return execute(ctx, c, req)
}

func checkQuotasExist(ctx context.Context, c *cluster, e configEntity, keys []string) error {
	if len(keys) == 0 {
		return nil
	}
	entries, err := describeQuotas(ctx, c, e)
	if err != nil {
		return err
	}
	missing := slices.Clone(keys)
	for _, entry := range entries {
		for _, v := range entry.Values {
			missing = slices.DeleteFunc(missing, func(key string) bool { return key == v.Key })
		}
	}
	if len(missing) > 0 {
		return failf("Invalid config(s): %s", strings.Join(missing, ","))
	}
	return nil
}

// alterCredentials sends one request for each mechanism, because a request may name each user only once.
func alterCredentials(ctx context.Context, c *cluster, user string, changes configChanges) error {
	var requests []kmsg.AlterUserSCRAMCredentialsRequest
	for _, name := range changes.removed {
		mechanism, _ := scram.Parse(name)
		requests = append(requests, kmsg.AlterUserSCRAMCredentialsRequest{
			Deletions: []kmsg.AlterUserSCRAMCredentialsRequestDeletion{{Name: user, Mechanism: int8(mechanism)}},
		})
	}
	for _, name := range sorts.SortedKeys(changes.set) {
		mechanism, _ := scram.Parse(name)
		upsertion, err := parseCredential(user, mechanism, changes.set[name])
		if err != nil {
			return err
		}
		requests = append(requests, kmsg.AlterUserSCRAMCredentialsRequest{
			Upsertions: []kmsg.AlterUserSCRAMCredentialsRequestUpsertion{upsertion},
		})
	}
	for _, req := range requests {
		if err := execute(ctx, c, &req); err != nil {
			return err
		}
	}
	return nil
}

var credentialSyntax = regexp.MustCompile(`^(?:iterations=(-?[0-9]{1,9}),)?password=(.*)$`)

func parseCredential(
	user string, mechanism scram.Mechanism, text string,
) (u kmsg.AlterUserSCRAMCredentialsRequestUpsertion, err error) {
	u.Name = user
	u.Mechanism = int8(mechanism)
	u.Iterations = scram.MinIterations
	u.Salt = scram.NewSalt()
	match := credentialSyntax.FindStringSubmatch(text)
	if match == nil {
		// Kafka's message includes the text, which may contain a password.
		return u, usagef("Invalid credential property %v: want [password=...] or [iterations=...,password=...]",
			mechanism)
	}
	if n, err := strconv.ParseInt(match[1], 10, 32); err == nil && n != -1 {
		u.Iterations = int32(n)
	}
	switch {
	case u.Iterations < scram.MinIterations:
		return u, usagef("Iterations %d is less than the minimum %d required for %v",
			u.Iterations, scram.MinIterations, mechanism)
	case u.Iterations > scram.MaxIterations:
		return u, codeErrorf(kerr.UnacceptableCredential, "Too many iterations")
	case match[2] == "":
		return u, codeErrorf(kerr.UnacceptableCredential, "Password must not be empty")
	}
	u.SaltedPassword, err = mechanism.SaltedPassword(match[2], u.Salt, u.Iterations)
	return u, err
}

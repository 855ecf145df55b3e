package kafkascripts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/cli/cmdline"
	"moldau.dev/moldau/internal/client"
	"moldau.dev/moldau/internal/kafka/acl"
)

// aclsScript corresponds to AclCommand. It does not use package admin, which rejects ACLs that can never match and
// selects ACLs by different rules.
func aclsScript() script {
	return script{
		name:       "kafka-acls",
		summary:    "Add, remove and list ACLs.",
		equivalent: "moldau acls",
		classes:    []string{"AclCommand"},
		run:        runACLs,
		flags: connectionFlags(
			bootstrapControllerFlag(),
			flag{name: "add", help: "Add ACLs."},
			flag{name: "remove", help: "Remove ACLs."},
			flag{name: "list", help: "List the ACLs of the given resources, or all ACLs."},
			flag{name: "topic", arg: "topic", repeated: true, help: "A topic, or * for all topics."},
			flag{name: "group", arg: "group", repeated: true, help: "A group, or * for all groups."},
			flag{name: "cluster", help: "The cluster resource."},
			flag{name: "transactional-id", arg: "id", repeated: true, help: "A transactional ID, or * for all."},
			flag{name: "delegation-token", arg: "id", repeated: true, help: "A delegation token, or * for all."},
			flag{name: "user-principal", arg: "principal", repeated: true, help: "A user, as the owner of tokens."},
			flag{
				name: "resource-pattern-type", arg: "type", fallback: "literal",
				help: "literal or prefixed. With --list and --remove, also any or match.",
			},
			flag{name: "operation", arg: "operation", repeated: true, fallback: "All", help: "An operation."},
			flag{name: "allow-principal", arg: "type:name", repeated: true, help: "A principal to allow."},
			flag{name: "deny-principal", arg: "type:name", repeated: true, help: "A principal to deny."},
			flag{name: "allow-host", arg: "host", repeated: true, fallback: "*", help: "A host to allow."},
			flag{name: "deny-host", arg: "host", repeated: true, fallback: "*", help: "A host to deny."},
			flag{name: "principal", arg: "type:name", repeated: true, help: "List only the ACLs of this principal."},
			flag{name: "producer", help: "Stands for Write, Describe and Create on the topics."},
			flag{name: "consumer", help: "Stands for Read and Describe on the topics, and Read on the groups."},
			flag{name: "idempotent", help: "With --producer, also stands for IdempotentWrite on the cluster."},
			flag{name: "force", help: "Do not ask for confirmation."},
			flag{name: "authorizer-properties", unsupported: "pass the address of a broker with --bootstrap-server"},
			flag{name: "authorizer", unsupported: "pass the address of a broker with --bootstrap-server"},
		),
	}
}

func runACLs(ctx context.Context, in *invocation) error {
	if err := checkACLFlags(in); err != nil {
		return err
	}
	action := listACLs
	if in.has("add") {
		action = addACLs
	} else if in.has("remove") {
		action = removeACLs
	}
	err := action(ctx, in)
	if err == nil || errors.As(err, new(usageError)) {
		return err
	}
	text := fmt.Sprintf("Error while executing ACL command: %s\n%s\n", wrappedMessage(err), wrappedString(err))
	return in.failOnStdout(ctx, text, err)
}

func checkACLFlags(in *invocation) error {
	switch {
	case in.count("bootstrap-server", "bootstrap-controller") == 2:
		return usagef("Only one of --bootstrap-server or --bootstrap-controller must be specified")
	case in.count("bootstrap-server", "bootstrap-controller") == 0:
		return usagef("One of --bootstrap-server or --bootstrap-controller must be specified")
	case in.count("add", "remove", "list") != 1:
		return usagef("Command must include exactly one action: --list, --add, --remove. ")
	}
	err := cmp.Or(
		in.exclude("list", "producer", "consumer", "allow-host", "allow-principal", "deny-host", "deny-principal"),
		in.exclude("producer", "operation", "deny-principal", "deny-host"),
		in.exclude("consumer", "operation", "deny-principal", "deny-host"))
	switch {
	case err != nil:
		return err
	case in.has("principal") && !in.has("list"):
		return usagef("The --principal option is only available if --list is set")
	case in.has("producer") && !in.has("topic"):
		return usagef("With --producer you must specify a --topic")
	case in.has("idempotent") && !in.has("producer"):
		return usagef("The --idempotent option is only available if --producer is set")
	case in.has("consumer") &&
		(in.count("topic", "group") < 2 || !in.has("producer") && in.count("cluster", "transactional-id") > 0):
		return usagef("With --consumer you must specify a --topic and a --group and no --cluster or " +
			"--transactional-id option should be specified.")
	}
	return nil
}

func addACLs(ctx context.Context, in *invocation) error {
	if t, err := aclPatternType(in); err == nil && t != acl.Literal && t != acl.Prefixed {
		return usagef("A '--resource-pattern-type' value of '%v' is not valid when adding acls.", t)
	}
	wanted, err := requestedACLs(in)
	if err != nil {
		return err
	}
	for _, bindings := range wanted {
		if len(bindings) == 0 {
			return usagef("You must specify one of: --allow-principal, --deny-principal when trying to add ACLs.")
		}
	}
	c, err := in.connectToEither(ctx)
	if err != nil {
		return err
	}
	defer c.awaitMetadata(ctx)
	for _, pattern := range sortedPatterns(wanted) {
		if err := addResourceACLs(ctx, in, c, pattern, wanted[pattern]); err != nil {
			return err
		}
	}
	return nil
}

func addResourceACLs(ctx context.Context, in *invocation, c *cluster, p acl.Pattern, wanted []acl.Binding) error {
	existing, err := describeACLs(ctx, c, patternFilter(p))
	if err != nil {
		return err
	}
	var missing []acl.Binding
	req := kmsg.NewPtrCreateACLsRequest()
	for _, b := range wanted {
		if slices.Contains(existing, b) {
			in.printf("Acl (pattern=%s, entry=%s) already exists.\n", formatPattern(p), formatACLEntry(b))
			continue
		}
		missing = append(missing, b)
		req.Creations = append(req.Creations, b.ToCreation())
	}
	if len(missing) == 0 {
		return nil
	}
	in.printf("Adding ACLs for resource `%s`: \n %s\n", formatPattern(p), formatACLEntries(missing))
	return execute(ctx, c, req)
}

func removeACLs(ctx context.Context, in *invocation) error {
	wanted, err := requestedACLs(in)
	if err != nil {
		return err
	}
	c, err := in.connectToEither(ctx)
	if err != nil {
		return err
	}
	defer c.awaitMetadata(ctx)
	var input <-chan inputLine
	if !in.has("force") { // With --force, leave standard input to the caller, such as a shell loop.
		input = readLines(ctx, in.env.In)
	}
	for _, p := range sortedPatterns(wanted) {
		req := kmsg.NewPtrDeleteACLsRequest()
		for _, b := range wanted[p] {
			req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter(b.Filter()))
		}
		question := fmt.Sprintf("remove ACLs: \n %s from", formatACLEntries(wanted[p]))
		if len(req.Filters) == 0 {
			req.Filters = append(req.Filters, kmsg.DeleteACLsRequestFilter(patternFilter(p)))
			question = "delete all ACLs for"
		}
		if !in.has("force") {
			in.printf("Are you sure you want to %s resource filter `%s`? (y/n)\n", question, formatPattern(p))
			confirmed, err := readConfirmation(ctx, input)
			if err != nil {
				return err
			}
			if !confirmed {
				continue
			}
		}
		if err := execute(ctx, c, req); err != nil {
			return err
		}
	}
	return nil
}

// readConfirmation reads one line and reports whether it is "y".
func readConfirmation(ctx context.Context, lines <-chan inputLine) (bool, error) {
	select {
	case line := <-lines:
		if errors.Is(line.err, io.EOF) {
			return false, cmdline.WithHint(errors.New("standard input ended before the confirmation"),
				"pass --force to skip the question")
		}
		return strings.EqualFold(line.text, "y"), line.err
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

func listACLs(ctx context.Context, in *invocation) error {
	patterns, err := aclPatterns(in)
	if err != nil {
		return err
	}
	principals, err := aclPrincipals(in, "principal")
	if err != nil {
		return err
	}
	c, err := in.connectToEither(ctx)
	if err != nil {
		return err
	}
	all, err := describeACLs(ctx, c, acl.MatchAll())
	if err != nil {
		return err
	}
	if len(patterns) > 0 {
		all = slices.DeleteFunc(all, func(b acl.Binding) bool {
			return !slices.ContainsFunc(patterns, func(p acl.Pattern) bool { return patternFilter(p).Matches(b) })
		})
	}
	if len(principals) == 0 {
		printACLs(in, all)
	}
	for _, principal := range principals {
		in.printf("ACLs for principal `%s`\n", principal)
		isOther := func(b acl.Binding) bool { return b.Principal != principal }
		printACLs(in, slices.DeleteFunc(slices.Clone(all), isOther))
	}
	return nil
}

// describeACLs returns the ACLs that match the filter, sorted.
func describeACLs(ctx context.Context, c *cluster, filter acl.Filter) ([]acl.Binding, error) {
	resp, err := filter.Request().RequestWith(ctx, c)
	if err != nil {
		return nil, err
	}
	all := acl.FromDescribeResponse(resp)
	sorts.SortFunc(all, acl.Binding.Compare)
	return all, client.ExplainCode(resp.ErrorCode, resp.ErrorMessage)
}

// patternFilter returns the filter for all ACLs of a pattern, whose type may also be ANY or MATCH.
func patternFilter(p acl.Pattern) acl.Filter {
	filter := acl.MatchAll()
	filter.ResourceType = p.Type
	filter.ResourceName = &p.Name
	filter.ResourcePatternType = p.PatternType
	return filter
}

func printACLs(in *invocation, all []acl.Binding) {
	byPattern := map[acl.Pattern][]acl.Binding{}
	for _, b := range all {
		byPattern[b.Pattern] = append(byPattern[b.Pattern], b)
	}
	for _, p := range sortedPatterns(byPattern) {
		in.printf("Current ACLs for resource `%s`:\n%s\n", formatPattern(p), formatACLEntries(byPattern[p]))
	}
}

func sortedPatterns(byPattern map[acl.Pattern][]acl.Binding) []acl.Pattern {
	return sorts.SortedKeysFunc(byPattern, comparePatterns)
}

func formatPattern(p acl.Pattern) string {
	return fmt.Sprintf("ResourcePattern(resourceType=%v, name=%s, patternType=%v)", p.Type, p.Name, p.PatternType)
}

func formatACLEntry(b acl.Binding) string {
	return fmt.Sprintf("(principal=%s, host=%s, operation=%s, permissionType=%v)",
		b.Principal, b.Host, acl.Name(b.Operation), b.Permission)
}

func formatACLEntries(bindings []acl.Binding) string {
	var lines strings.Builder
	for _, b := range bindings {
		lines.WriteString("\t" + formatACLEntry(b) + "\n")
	}
	return lines.String()
}

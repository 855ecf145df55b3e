//go:build e2e

package scripts

import "testing"

// Java prints resources and their ACLs in hash order, which differs from run to run.
func TestACLs(t *testing.T) {
	const (
		acls     = "kafka-acls $B "
		alice    = " --allow-principal User:alice "
		ofTwin   = acls + "--list --principal User:$TWIN"
		firstACL = `(?m)^ \t|^\t` // The first ACL of a list has an additional space.
	)
	change := func(args string) testCase {
		return testCase{line: acls + args, effect: ofTwin, unordered: true, masks: []string{firstACL}}
	}
	list := func(args string) testCase { return testCase{line: acls + "--list " + args, unordered: true} }
	usage := func(args string) testCase { return testCase{line: acls + args, fails: true, stderr: true} }
	const twin = " --allow-principal User:$TWIN "
	startCluster(t).compare(t, []testCase{
		{line: acls + "--list"},
		{line: acls + "--add --topic $TWIN --operation Read" + twin, effect: ofTwin},
		{line: acls + "--add --topic $TWIN --operation read" + twin, effect: ofTwin},
		{line: acls + "--list --topic $TWIN"},
		change("--add --topic a --topic b --operation Read --operation DescribeConfigs" + twin),
		change("--add --topic '*' --allow-host 10.0.0.1 --allow-host 10.0.0.2" + twin),
		change("--add --group g --deny-principal User:$TWIN --deny-host 10.0.0.3 --operation All"),
		change("--add --topic pre --group pre --resource-pattern-type PREFIXED --operation Read" + twin),
		change("--add --cluster --operation ClusterAction --operation IdempotentWrite" + twin),
		change("--add --transactional-id tx --delegation-token token --operation Describe" + twin),
		change("--add --user-principal User:bob --operation CreateTokens" + twin),
		change("--add --producer --topic p" + twin),
		change("--add --producer --idempotent --topic p2 --transactional-id tx2" + twin),
		change("--add --consumer --topic c --group cg" + twin),
		change("--add --producer --consumer --topic pc --group pcg" + twin),
		change("--add --consumer --topic c --group cg --resource-pattern-type prefixed" + twin),
		list(""),
		list("--topic a"),
		list("--topic missing"),
		list("--cluster"),
		list("--topic pre --group pre"),
		list("--topic pre --resource-pattern-type prefixed"),
		list("--topic c --resource-pattern-type any"),
		list("--topic prefix --resource-pattern-type match"),
		list("--principal User:$TWIN --principal User:missing"),
		list("--user-principal User:bob"),
		{line: "kafka-acls --bootstrap-controller $CONTROLLER --list", unordered: true},
		{line: "kafka-acls --bootstrap-controller $CONTROLLER --add --group $TWIN" + twin, effect: ofTwin},
		change("--remove --force --topic $TWIN"),
		change("--remove --force --topic a --operation Read" + twin),
		change("--remove --force --topic b" + twin),
		change("--remove --force --producer --topic p" + twin),
		change("--remove --force --consumer --topic c --group cg --resource-pattern-type any" + twin),
		change("--remove --force --topic prefix --resource-pattern-type match --operation Read" + twin),
		change("--remove --force --group g --deny-principal User:$TWIN --deny-host 10.0.0.3"),
		{line: acls + "--add --topic a --allow-principal alice", fails: true},
		{line: acls + "--add --topic ''" + alice, fails: true},
		{line: acls + "--add --group g --operation Write" + alice, fails: true},
		{line: acls + "--add --topic a --operation Fly" + alice, fails: true},
		{line: acls + "--list --resource-pattern-type odd", fails: true},
		usage(""),
		usage("--add --list"),
		usage("--add" + alice),
		usage("--add --topic a"),
		usage("--add --topic a --resource-pattern-type match" + alice),
		usage("--add --producer --group g" + alice),
		usage("--add --producer --topic a --operation Read" + alice),
		usage("--add --consumer --topic a" + alice),
		usage("--add --idempotent --topic a" + alice),
		usage("--add --topic a --principal User:alice"),
		usage("--list" + alice),
		usage("--list --bootstrap-controller $CONTROLLER"),
		{line: "kafka-acls --list", fails: true, stderr: true},
	})
}

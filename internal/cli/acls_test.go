package cli_test

import (
	"testing"

	"moldau.dev/moldau/internal/cli/clitest"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/moldautest"
)

// TestACLScripts runs each script in testdata/acls against a node with an authorizer. Resources without ACLs are open
// to all users.
func TestACLScripts(t *testing.T) {
	t.Parallel()
	clitest.Run(t,
		clitest.Params{Dir: "testdata/acls", Software: clitest.Moldau, Cluster: func(t *testing.T) clitest.Cluster {
			return clitest.Cluster{Address: moldautest.Start(t, moldautest.WithConfig(
				"authorizer.class.name="+config.StandardAuthorizer, "super.users=User:root; User:CN=a,O=b",
				"allow.everyone.if.no.acl.found=true",
			)).Addr()}
		}})
}

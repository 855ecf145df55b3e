package membership

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/kraft/probe"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/internal/kafka"
)

// view holds what a controller without a metadata log has observed in one round of probes.
type view struct {
	self probe.State
	// responses has one entry for each of self.Candidate.Servers, and then for the other controllers in contacts.
	responses []response
	contacts  []contact
	// hasListened is true once this controller has waited for listeningTime, so that the nodes of an existing cluster
	// have had time to contact it.
	hasListened bool
	// rival is the result of findRival in this or an earlier round.
	rival *probe.State
}

// response is the result of probing one address. State is zero if err is set.
type response struct {
	address string
	probe.State
	err error
}

// waitReason explains why a controller can neither join nor create a cluster yet.
type waitReason struct {
	// summary stays the same as long as the situation does. detail may change from one round to the next.
	summary, detail string
	// hint is empty if the wait is a regular step of the formation.
	hint string
}

func waitFor(hint, format string, args ...any) *waitReason {
	return &waitReason{summary: fmt.Sprintf(format, args...), hint: hint}
}

func (r *waitReason) Error() string {
	if r.detail == "" {
		return r.summary
	}
	return r.summary + " (" + r.detail + ")"
}

// decide is the core of a Formation. It returns an Outcome, a reason to wait, or an error that must stop the node.
//
// A cluster that any controller reports always takes precedence. A new cluster needs the agreement of all bootstrap
// servers, not of a majority, because the one server that does not respond may have the only copy of the metadata.
func decide(v *view) (Outcome, *waitReason, error) {
	members := slices.DeleteFunc(slices.Clone(v.responses), func(a response) bool {
		return a.err != nil || a.Candidate != nil
	})
	if len(members) > 0 {
		return v.join(members)
	}
	servers := v.responses[:len(v.self.Candidate.Servers)]
	if reason := v.checkAgreement(servers); reason != nil {
		return Outcome{}, reason, nil
	}
	return v.create(servers)
}

// join decides how this controller enters the cluster that members belong to.
func (v *view) join(members []response) (Outcome, *waitReason, error) {
	first := members[0]
	clusterID := cmp.Or(v.self.ClusterID, first.ClusterID)
	isForeign := func(a response) bool { return a.ClusterID != clusterID }
	if i := slices.IndexFunc(members, isForeign); i >= 0 && v.self.ClusterID == "" {
		return Outcome{}, waitFor("correct controller.quorum.bootstrap.servers, or set CLUSTER_ID to choose a cluster",
			"%s belongs to cluster %s, but %s belongs to cluster %s",
			first.address, first.ClusterID, members[i].address, members[i].ClusterID), nil
	}
	members = slices.DeleteFunc(members, isForeign)
	if len(members) == 0 {
		return Outcome{}, nil, fmt.Errorf("the controller at %s belongs to cluster %s, but CLUSTER_ID or the log "+
			"directories of this node name cluster %s: correct or remove CLUSTER_ID, or correct "+
			"controller.quorum.bootstrap.servers", first.address, first.ClusterID, clusterID)
	}
	for _, m := range members {
		switch {
		case !m.Legacy && m.KRaftVersion == 0 && len(m.Voters) > 0:
			return Outcome{}, waitFor("set controller.quorum.voters as on the other controllers, "+
				"or make the quorum dynamic with: moldau cluster features upgrade kraft.version=1",
				"cluster %s has a static quorum", clusterID), nil
		case v.self.Candidate.Empty && slices.ContainsFunc(m.Voters, v.isSelf):
			// The cluster was created with this controller's agreement, and the controller has never voted.
			return Outcome{ClusterID: clusterID, Voters: m.Voters}, nil, nil
		}
	}
	if slices.ContainsFunc(members, response.IsRunning) {
		return Outcome{ClusterID: clusterID, Joins: true, NeedsNewDirectoryID: !v.self.Candidate.Empty}, nil, nil
	}
	reason := waitFor("start a majority of the voters; if most of their disks are lost, "+
		"see docs/operations/replace-disk.md", "cluster %s exists, but has no leader that could add this controller",
		clusterID)
	for _, m := range members {
		if len(m.Voters) > 0 {
			reason.detail = "its voters are " + formatVoters(m.Voters)
		}
	}
	return Outcome{}, reason, nil
}

func (v *view) isSelf(voter quorum.Voter) bool {
	return voter.ID == v.self.NodeID && voter.DirectoryID == v.self.DirectoryID
}

// formatVoters returns the voters in the form of moldau format --initial-controllers.
func formatVoters(voters []quorum.Voter) string {
	var entries []string
	for _, v := range voters {
		for _, e := range v.Endpoints[:min(1, len(v.Endpoints))] {
			entries = append(entries, fmt.Sprintf("%d@%s:%v", v.ID, kafka.HostPort(e.Host, e.Port), v.DirectoryID))
		}
	}
	return strings.Join(entries, ",")
}

// findRival returns another controller that responds at this controller's address and claims it too, or nil. The
// address then belongs to a load balancer or a DNS name for several controllers, which would each create a cluster.
func (v *view) findRival() *probe.State {
	for _, a := range v.responses {
		if a.Candidate != nil && (a.NodeID != v.self.NodeID || a.DirectoryID != v.self.DirectoryID) &&
			slices.Contains(a.Candidate.OwnServers, a.address) &&
			slices.Contains(v.self.Candidate.OwnServers, a.address) {
			return &a.State
		}
	}
	return nil
}

const listEachHint = "to create a cluster, list each of its first controllers in " +
	"controller.quorum.bootstrap.servers, with the address that the controller has in advertised.listeners"

// checkAgreement returns nil if the bootstrap servers are distinct, empty controllers with the same settings, and this
// controller is one of them. None of servers is a member of a cluster.
func (v *view) checkAgreement(servers []response) *waitReason {
	own := v.self.Candidate
	silent, errs := describeFailures(servers)
	switch {
	case len(own.OwnServers) == 0:
		reason := waitFor("start the controllers at these addresses; "+listEachHint,
			"this controller is not one of %s, and has found no cluster there", strings.Join(own.Servers, ", "))
		reason.detail = errs
		return reason
	case v.rival != nil:
		return waitFor(listEachHint, "node %d has the same address in controller.quorum.bootstrap.servers as this node",
			v.rival.NodeID)
	case silent != "":
		reason := waitFor("start these controllers, and check their addresses, TLS and SASL settings and super.users; "+
			"a new cluster begins only when all bootstrap servers are empty, because any of them may have the metadata",
			"no response from %s", silent)
		reason.detail = errs
		return reason
	}
	for i, a := range servers {
		if reason := v.checkServer(a, servers[:i]); reason != nil {
			return reason
		}
	}
	return nil
}

// describeFailures returns the addresses that did not respond, and their errors.
func describeFailures(responses []response) (addresses, errs string) {
	var silent, reasons []string
	for _, a := range responses {
		if a.err != nil {
			silent = append(silent, a.address)
			reasons = append(reasons, a.address+": "+a.err.Error())
		}
	}
	return strings.Join(silent, ", "), strings.Join(reasons, "; ")
}

// checkServer returns nil if the candidate a can create a cluster together with this controller and with earlier.
func (v *view) checkServer(a response, earlier []response) *waitReason {
	switch {
	case !slices.Contains(a.Candidate.OwnServers, a.address):
		return waitFor(listEachHint, "node %d responds at %s, but does not advertise that address", a.NodeID, a.address)
	case !slices.Equal(a.Candidate.Servers, v.self.Candidate.Servers):
		return waitFor("use the same list on all controllers", "node %d has controller.quorum.bootstrap.servers=%s",
			a.NodeID, strings.Join(a.Candidate.Servers, ","))
	case !a.Candidate.Empty && len(v.self.Candidate.Servers) > 1:
		// With a single controller, package logdirs reports this case instead. Its error explains how to keep the data.
		return waitFor("restore the metadata log of a controller; a new cluster needs new directories in log.dirs",
			"no controller has a metadata log, but node %d has log directories of cluster %s", a.NodeID, a.ClusterID)
	}
	for _, other := range earlier {
		if other.NodeID == a.NodeID {
			return waitFor("give each controller its own node.id, and list it once",
				"both %s and %s have node.id=%d", other.address, a.address, a.NodeID)
		}
		if other.ClusterID != "" && a.ClusterID != "" && other.ClusterID != a.ClusterID {
			return waitFor("set the same CLUSTER_ID on all controllers, or none",
				"node %d has the cluster ID %s, but node %d has %s",
				other.NodeID, other.ClusterID, a.NodeID, a.ClusterID)
		}
	}
	return nil
}

// create decides whether this controller creates the cluster that servers agree on. Only the controller with the lowest
// ID does so. The others find themselves in its voter set afterwards.
func (v *view) create(servers []response) (Outcome, *waitReason, error) {
	if !v.hasListened {
		return Outcome{}, waitFor("", "listening for the nodes of an existing cluster"), nil
	}
	for _, c := range v.contacts {
		if c.address != "" {
			return Outcome{}, waitFor("check that this node can connect to it; stop it if its cluster is obsolete",
				"controller %d of the existing cluster %s has contacted this node, but does not respond at %s",
				c.id, c.clusterID, c.address), nil
		}
	}
	if len(v.contacts) > 0 {
		return Outcome{}, nil, lostMetadataError(v.contacts[0])
	}
	var outcome Outcome
	creator := v.self.NodeID
	for _, a := range servers {
		if !a.Candidate.Ready {
			return Outcome{}, waitFor("", "node %d is listening for the nodes of an existing cluster", a.NodeID), nil
		}
		creator = min(creator, a.NodeID)
		outcome.ClusterID = cmp.Or(outcome.ClusterID, a.ClusterID)
		outcome.Voters = append(outcome.Voters, quorum.StandaloneVoter(a.NodeID, a.DirectoryID, a.Endpoints...))
	}
	switch {
	case creator != v.self.NodeID:
		return Outcome{}, waitFor("", "all bootstrap servers are empty, and node %d creates the cluster", creator), nil
	case len(servers) == 1:
		return Outcome{}, nil, nil
	}
	return outcome, nil, nil
}

package doctor

import (
	"fmt"
	"strings"

	"moldau.dev/moldau/internal/client/admin"
)

// softwareOfNodes returns the IDs of the nodes by their software. It leaves out nodes whose software is unknown.
func (c *cluster) softwareOfNodes() (nodes groups[string]) {
	for _, n := range c.nodes {
		if n.software != "" {
			nodes.add(n.software, fmt.Sprint(n.NodeID))
		}
	}
	return nodes
}

func checkVersions(e *examination) {
	e.omitUnknownControllers()
	for i := range e.nodes {
		if n := &e.nodes[i]; n.software == "" {
			e.omitUnreported(n)
		}
	}
	nodes := e.softwareOfNodes()
	if len(nodes.keys) < 2 {
		return
	}
	f := Finding{
		Severity: Warning,
		Summary:  "The nodes run different versions: " + strings.Join(nodes.keys, ", "),
		Risk:     "Fixes and new features work only on some nodes, so the behaviour changes with each failover.",
		Hint:     "Finish the upgrade or the migration. See docs/operations/upgrade.md.",
		Command:  "moldau cluster nodes",
	}
	for _, software := range nodes.keys {
		for _, id := range nodes.items[software] {
			f.Affected = append(f.Affected, fmt.Sprintf("node %s (%s)", id, software))
		}
	}
	e.report(f)
}

func checkFeatures(e *examination) {
	if len(e.softwareOfNodes().keys) > 1 {
		e.omitAll("the levels can be finalized only when all nodes run the same version")
		return
	}
	if len(e.Features) == 0 {
		e.omitAll("the brokers report no features")
		return
	}
	// An operator may leave an optional feature disabled, but an old metadata.version is an unfinished upgrade.
	severity := Info
	var behind []string
	for _, f := range e.Features {
		level := int16(0)
		if f.Level != nil {
			level = *f.Level
		}
		if level < f.Max {
			behind = append(behind, fmt.Sprintf("%s (%d of %d)", f.Feature, level, f.Max))
			if f.Feature == admin.MetadataVersion {
				severity = e.unlessLocal(Warning)
			}
		}
	}
	if len(behind) > 0 {
		e.report(Finding{
			Severity: severity,
			Summary:  counted(len(behind), "feature", "is", "are") + " below the level that the nodes support",
			Risk:     "The cluster lacks the improvements of these levels, and a later release may require them.",
			Affected: behind,
			Hint: "Raise the levels when you no longer need to return to the previous release. " +
				"See docs/operations/upgrade.md.",
			Command: "moldau cluster features",
		})
	}
}

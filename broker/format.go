package broker

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/checkpoint"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/quorum"
	"moldau.dev/moldau/internal/config"
	"moldau.dev/moldau/internal/kafka"
)

// FormatOptions say to which cluster a node is to belong, and who its first controllers are.
// With controller.quorum.voters, and for a broker that is no controller, the latter is settled.
type FormatOptions struct {
	// ClusterID is the same for all nodes. Empty is that of the environment, or a new one.
	ClusterID string
	// Standalone has the node begin the cluster as the only controller.
	Standalone bool
	// InitialControllers has it begin the cluster with others, who are formatted with the same
	// list: id@host:port:directory-id of each.
	InitialControllers []string
	// NoInitialControllers has the node join a cluster that there is.
	NoInitialControllers bool
	// AddSCRAM are the first users of the cluster, the same for all its first controllers, as
	// kafka-storage.sh takes them: SCRAM-SHA-512=[name=alice,password=secret]. Other nodes ignore them.
	AddSCRAM []string
	// IgnoreFormatted leaves a node as it is that has been formatted already; else that is an error.
	IgnoreFormatted bool
}

// Formatted is what a node has become, or was already.
type Formatted struct {
	ClusterID string
	NodeID    kafka.NodeID
	// Dir is the metadata log directory, and DirectoryID its id, by which the quorum knows
	// a controller.
	Dir         string
	DirectoryID kafka.UUID
	Already     bool
}

// Format prepares the log directories of the configured node, which must be stopped. A node
// that is alone in its cluster needs none of it: Start does it.
func Format(_ context.Context, cfg Config, o FormatOptions) (Formatted, error) {
	cfg = cfg.withDefaults()
	static, err := cfg.load()
	if err != nil {
		return Formatted{}, err
	}
	b := static.Broker
	initial, err := o.initialControllers(b)
	if err != nil {
		return Formatted{}, err
	}
	users, err := o.scramRecords()
	if err != nil {
		return Formatted{}, err
	}
	if o.ClusterID != "" {
		static.ClusterID = o.ClusterID
	} else if static.ClusterID == "" && (severalControllers(b) || !b.IsController) {
		return Formatted{}, errors.New("all nodes of a cluster must be formatted with the same cluster id: give the first one --cluster-id random, and the others what it prints")
	}
	dirs, err := openLogDirs(cfg, static)
	if err != nil {
		return Formatted{}, err
	}
	defer dirs.unlock()
	if !o.NoInitialControllers { // The others have the metadata.
		if err := dirs.checkStart(b, cfg); err != nil {
			return Formatted{}, err
		}
	}
	if err := dirs.format(b, cfg.Logger); err != nil {
		return Formatted{}, err
	}
	dir := &dirs.metadata
	f := Formatted{ClusterID: dirs.clusterID, NodeID: b.NodeID, Dir: dir.path, DirectoryID: dir.meta.DirectoryID}
	if !b.IsController {
		return f, nil // It gets the metadata from the controllers.
	}
	if f.Already, err = quorum.IsFormatted(cfg.FS, dir.path); err != nil {
		return f, err
	}
	if f.Already {
		if !o.IgnoreFormatted {
			return f, fmt.Errorf("log directory %s is formatted already, for node %d of cluster %s: start the node, or choose empty folders with log.dirs for another one",
				f.Dir, f.NodeID, f.ClusterID)
		}
		return f, nil
	}
	if self := slices.IndexFunc(initial, func(v quorum.Voter) bool { return v.ID == b.NodeID }); self >= 0 && !initial[self].DirectoryID.IsZero() {
		dir.meta.DirectoryID = initial[self].DirectoryID
		if err := checkpoint.WriteMetaProperties(cfg.FS, dir.path, dir.meta, time.Now()); err != nil {
			return f, unusable(dir.path, err)
		}
		f.DirectoryID = dir.meta.DirectoryID
	}
	if o.Standalone {
		initial = []quorum.Voter{quorum.StandaloneVoter(b.NodeID, f.DirectoryID, advertisedEndpoints(b)...)}
	}
	format := quorum.FormatOptions{
		Records: append(metadata.BootstrapRecords(metadata.NewestMetadataVersion), users...), Voters: initial, NoInitialVoters: o.NoInitialControllers,
	}
	if o.NoInitialControllers {
		format.Records = nil // The cluster has its own.
	}
	return f, quorum.Format(cfg.FS, dir.path, format, time.Now())
}

// initialControllers checks that the options and the configuration together say who the first
// controllers are, and gives those of InitialControllers.
func (o *FormatOptions) initialControllers(b *config.Broker) ([]quorum.Voter, error) {
	given := 0
	for _, set := range []bool{o.Standalone, len(o.InitialControllers) > 0, o.NoInitialControllers} {
		if set {
			given++
		}
	}
	const flags = "--standalone, --initial-controllers and --no-initial-controllers"
	switch {
	case given > 0 && len(b.Voters) > 0:
		return nil, fmt.Errorf("controller.quorum.voters says who the controllers are: leave out %s, or set controller.quorum.bootstrap.servers instead", flags)
	case given > 0 && !b.IsController:
		return nil, fmt.Errorf("this node is no controller: leave out %s", flags)
	case given > 1:
		return nil, fmt.Errorf("give one of %s", flags)
	case given == 0 && b.IsController && len(b.Voters) == 0:
		return nil, errors.New("who are the first controllers? Give --standalone if it is this node alone, --initial-controllers if there are others, " +
			"or --no-initial-controllers if it joins a cluster")
	}
	var voters []quorum.Voter
	for _, entry := range o.InitialControllers {
		v, err := parseController(entry, b.ControllerListenerNames[0])
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(voters, func(other quorum.Voter) bool { return other.ID == v.ID || other.DirectoryID == v.DirectoryID }) {
			return nil, fmt.Errorf("--initial-controllers: node %d or its directory id is there twice", v.ID)
		}
		voters = append(voters, v)
	}
	if len(voters) > 0 && !slices.ContainsFunc(voters, func(v quorum.Voter) bool { return v.ID == b.NodeID }) {
		return nil, fmt.Errorf("--initial-controllers lacks this node, whose node.id is %d", b.NodeID)
	}
	return voters, nil
}

// parseController reads id@host:port:directory-id.
func parseController(s, listener string) (quorum.Voter, error) {
	malformed := fmt.Errorf("--initial-controllers: %q is not of the form id@host:port:directory-id, such as 1@broker1:9093:%v", s, kafka.NewUUID())
	id, rest, ok := strings.Cut(s, "@")
	node, err := strconv.ParseInt(id, 10, 32)
	at := strings.LastIndexByte(rest, ':')
	if !ok || err != nil || node < 0 || at < 0 {
		return quorum.Voter{}, malformed
	}
	directory, err := kafka.ParseUUID(rest[at+1:])
	host, port, ok := config.ParseHostPort(rest[:at])
	if err != nil || !ok || directory.IsZero() {
		return quorum.Voter{}, malformed
	}
	return quorum.StandaloneVoter(kafka.NodeID(node), directory, quorum.Endpoint{Name: listener, Host: host, Port: uint16(port)}), nil
}

func advertisedEndpoints(b *config.Broker) []quorum.Endpoint {
	var endpoints []quorum.Endpoint
	for _, l := range b.AdvertisedControllerListeners {
		endpoints = append(endpoints, quorum.Endpoint{Name: l.Name, Host: l.Host, Port: uint16(l.Port)})
	}
	return endpoints
}

package broker

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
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
	// ReleaseVersion is the Kafka release whose feature levels the cluster starts with, such as 4.0 or 4.0-IV3.
	// Empty means the newest. Like AddSCRAM, it applies only to the first controllers.
	ReleaseVersion string
	// Features override single feature levels of ReleaseVersion, each as name=level.
	Features []string
	// DryRun checks the options and the log directories, and writes nothing. The result has no directory ID or
	// cluster ID where formatting would generate one.
	DryRun bool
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
	joins := o.NoInitialControllers && len(b.Voters) == 0
	records, err := o.bootstrapRecords(len(b.Voters) == 0)
	if err != nil {
		return Formatted{}, err
	}
	if (joins || !b.IsController) && (o.ReleaseVersion != "" || len(o.AddSCRAM)+len(o.Features)+len(initial) > 0) {
		cfg.Logger.Warn("This node gets its metadata from the cluster, so it ignores " +
			"--initial-controllers, --add-scram, --release-version and --feature")
	}
	if o.DryRun {
		cfg.fs = dryRunFS{cfg.fs}
	}
	if o.ClusterID != "" {
		static.ClusterID = o.ClusterID
	} else if static.ClusterID == "" && (joins || severalControllers(b) || !b.IsController) {
		return Formatted{}, errors.New("all nodes of a cluster must be formatted with the same cluster id: give the first one --cluster-id random, and the others what it prints")
	}
	dirs, err := openLogDirs(cfg, static)
	if err != nil {
		return Formatted{}, err
	}
	defer dirs.unlock()
	if !joins { // The others have the metadata.
		if err := dirs.checkStart(b, cfg, namesOnlyItself(b)); err != nil {
			return Formatted{}, err
		}
	}
	dir := &dirs.metadata
	f := Formatted{
		ClusterID: dirs.clusterID, NodeID: b.NodeID, Dir: dir.path, DirectoryID: dir.meta.DirectoryID,
		Already: dir.meta.ClusterID != "",
	}
	if b.IsController {
		if f.Already, err = quorum.IsFormatted(cfg.fs, dir.path); err != nil {
			return f, err
		}
	}
	if f.Already && !o.IgnoreFormatted {
		return f, fmt.Errorf("log directory %s is formatted already, for node %d of cluster %s: "+
			"start the node, or choose empty directories with log.dirs for another one", f.Dir, f.NodeID, f.ClusterID)
	}
	if o.DryRun {
		return f, nil
	}
	if err := dirs.format(b, cfg.Logger); err != nil {
		return Formatted{}, err
	}
	f.ClusterID, f.DirectoryID = dirs.clusterID, dir.meta.DirectoryID
	if f.Already || !b.IsController { // A broker gets the metadata from the controllers.
		return f, nil
	}
	if self := slices.IndexFunc(initial, func(v quorum.Voter) bool { return v.ID == b.NodeID }); self >= 0 && !initial[self].DirectoryID.IsZero() {
		dir.meta.DirectoryID = initial[self].DirectoryID
		if err := checkpoint.WriteMetaProperties(cfg.fs, dir.path, dir.meta, time.Now()); err != nil {
			return f, unusable(dir.path, err)
		}
		f.DirectoryID = dir.meta.DirectoryID
	}
	if o.Standalone {
		initial = []quorum.Voter{quorum.StandaloneVoter(b.NodeID, f.DirectoryID, advertisedEndpoints(b)...)}
	}
	format := quorum.FormatOptions{Records: records, Voters: initial, NoInitialVoters: joins}
	if joins {
		format.Records = nil // The cluster has its own.
	}
	return f, quorum.Format(cfg.fs, dir.path, format, time.Now())
}

// dryRunFS lets Format inspect log directories without creating or locking them. A missing directory looks empty.
type dryRunFS struct{ vfs.FS }

func (dryRunFS) MkdirAll(string, fs.FileMode) error { return nil }
func (dryRunFS) Lock(string) (io.Closer, error)     { return io.NopCloser(nil), nil }

func (d dryRunFS) ReadDir(name string) ([]fs.DirEntry, error) {
	entries, err := d.FS.ReadDir(name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return entries, err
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
	case given > 1:
		return nil, fmt.Errorf("give one of %s", flags)
	case o.NoInitialControllers: // Kafka accepts it for every node, and its documentation formats brokers with it.
	case given > 0 && len(b.Voters) > 0:
		return nil, errors.New("controller.quorum.voters says who the controllers are: " +
			"leave out --standalone and --initial-controllers, or set controller.quorum.bootstrap.servers instead")
	case o.Standalone && !b.IsController:
		return nil, errors.New("this node is no controller: leave out --standalone")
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
	listed := slices.ContainsFunc(voters, func(v quorum.Voter) bool { return v.ID == b.NodeID })
	if len(voters) > 0 && b.IsController && !listed {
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

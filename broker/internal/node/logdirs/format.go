package logdirs

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"time"

	"moldau.dev/moldau/broker/internal/kraft/membership"
	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// FormatOptions has the same fields as broker.FormatOptions, which documents them.
type FormatOptions struct {
	ClusterID            string
	Standalone           bool
	InitialControllers   []string
	NoInitialControllers bool
	AddSCRAM             []string
	IgnoreFormatted      bool
	ReleaseVersion       string
	Features             []string
	DryRun               bool
}

// FormatPlan is a validated request to format the log directories of a node.
type FormatPlan struct {
	// Version is the metadata.version that the options select.
	Version metadata.MetadataVersion

	options FormatOptions
	static  *config.Static
	logger  *slog.Logger
	// voters holds the controllers of the --initial-controllers option.
	voters []quorum.Voter
	// records are the first records of the metadata log.
	records []metadata.Record
	// joins is true if the node joins an existing dynamic quorum (KIP-853) and fetches its metadata from there.
	joins bool
}

// FormatResult describes a formatted node.
type FormatResult struct {
	ClusterID string
	// DirectoryID is the ID of the metadata log directory.
	DirectoryID kafka.UUID
	// AlreadyFormatted is true if the node was formatted before.
	AlreadyFormatted bool
}

// AlreadyFormattedError reports that a node is already formatted, and that IgnoreFormatted is not set.
type AlreadyFormattedError struct {
	Path      string
	NodeID    kafka.NodeID
	ClusterID string
}

func (e *AlreadyFormattedError) Error() string {
	return fmt.Sprintf("log directory %s is formatted already, for node %d of cluster %s: "+
		"start the node, or choose empty directories with log.dirs for another node", e.Path, e.NodeID, e.ClusterID)
}

// PlanFormat checks the options against the configuration, without accessing the disk. It stores o.ClusterID in static
// if that option is set.
func PlanFormat(static *config.Static, o FormatOptions, logger *slog.Logger) (*FormatPlan, error) {
	b := static.Broker
	voters, err := o.initialControllers(b)
	if err != nil {
		return nil, err
	}
	records, err := o.bootstrapRecords(len(b.Voters) == 0)
	if err != nil {
		return nil, err
	}
	joins := o.NoInitialControllers && len(b.Voters) == 0
	if (joins || !b.IsController) && (o.ReleaseVersion != "" || len(o.AddSCRAM)+len(o.Features)+len(voters) > 0) {
		logger.Warn("This node gets its metadata from the cluster, so it ignores " +
			"--initial-controllers, --add-scram, --release-version and --feature")
	}
	version := metadata.MetadataVersion(records[0].(*metadata.FeatureLevelRecord).Level)
	if joins {
		records = nil
	}
	if o.ClusterID != "" {
		static.ClusterID = o.ClusterID
	} else if static.ClusterID == "" && (joins || membership.HasSeveralControllers(b) || !b.IsController) {
		return nil, errors.New("all nodes of a cluster must be formatted with the same cluster id: " +
			"use --cluster-id random for the first node, and the ID that it prints for the others")
	}
	return &FormatPlan{
		Version: version, options: o, static: static, logger: logger, voters: voters, records: records, joins: joins,
	}, nil
}

// CreatesClusterAlone reports whether the node is formatted as the only voter of a new dynamic quorum.
func (p *FormatPlan) CreatesClusterAlone() bool {
	isOnlyVoter := len(p.voters) == 1 && p.static.Broker.IsController
	return p.options.Standalone || isOnlyVoter
}

// Apply locks and formats the log directories, and unlocks them again. sources is used to build the command lines that
// error messages suggest. Apply returns a *LockedError if a directory is in use, and an *AlreadyFormattedError if the
// node is formatted and IgnoreFormatted is not set.
func (p *FormatPlan) Apply(fsys vfs.FS, sources config.Sources) (FormatResult, error) {
	b := p.static.Broker
	if p.options.DryRun {
		fsys = dryRunFS{fsys}
	}
	dirs, err := Open(fsys, p.static, p.logger)
	if err != nil {
		return FormatResult{}, err
	}
	defer dirs.Unlock()
	if !p.joins {
		// A new cluster must not be created in log directories that already contain partitions. Skip this check if the
		// node joins an existing quorum, because that quorum already has the metadata of these partitions.
		if err := dirs.CheckStart(membership.Outcome{}, sources); err != nil {
			return FormatResult{}, err
		}
	}
	already := dirs.metadataDir().isFormatted()
	if b.IsController {
		if already, err = quorum.IsFormatted(fsys, b.MetadataDir); err != nil {
			return FormatResult{}, err
		}
	}
	switch {
	case already && !p.options.IgnoreFormatted:
		err = &AlreadyFormattedError{Path: b.MetadataDir, NodeID: b.NodeID, ClusterID: dirs.ClusterID}
	case !p.options.DryRun:
		err = dirs.Format()
		if err == nil && !already && b.IsController {
			// Only a controller needs an initial metadata log, because a broker fetches its metadata from the
			// controllers.
			err = p.createMetadataLog(dirs)
		}
	}
	return FormatResult{ClusterID: dirs.ClusterID, DirectoryID: dirs.MetadataDirID(), AlreadyFormatted: already}, err
}

// createMetadataLog writes the first snapshot of a controller. If the controller is one of the InitialControllers, its
// metadata log directory first gets the directory ID from that list.
func (p *FormatPlan) createMetadataLog(dirs *Dirs) error {
	b := p.static.Broker
	dir := dirs.metadataDir()
	voters := p.voters
	if self := slices.IndexFunc(voters, func(v quorum.Voter) bool { return v.ID == b.NodeID }); self >= 0 {
		dir.meta.DirectoryID = voters[self].DirectoryID
		if err := checkpoint.WriteMetaProperties(dirs.fs, dir.path, dir.meta, time.Now()); err != nil {
			return newUnusableError(dir.path, err)
		}
	}
	if p.options.Standalone {
		endpoints := membership.Endpoints(b.AdvertisedControllerListeners)
		voters = []quorum.Voter{quorum.StandaloneVoter(b.NodeID, dir.meta.DirectoryID, endpoints...)}
	}
	o := quorum.FormatOptions{Records: p.records, Voters: voters, NoInitialVoters: p.joins}
	return quorum.Format(dirs.fs, dir.path, o, time.Now())
}

// dryRunFS lets a dry run inspect log directories without creating or locking them. A missing directory looks empty.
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

// initialControllers checks that the options and the configuration together specify the initial controllers in exactly
// one way. It returns the parsed InitialControllers.
func (o *FormatOptions) initialControllers(b *config.Broker) ([]quorum.Voter, error) {
	modes := 0
	for _, set := range []bool{o.Standalone, len(o.InitialControllers) > 0, o.NoInitialControllers} {
		if set {
			modes++
		}
	}
	const flags = "--standalone, --initial-controllers and --no-initial-controllers"
	switch {
	case modes > 1:
		return nil, fmt.Errorf("use only one of %s", flags)
	case o.NoInitialControllers:
		// Accept --no-initial-controllers on any node, as Kafka does. Kafka's documentation formats brokers with it.
	case modes > 0 && len(b.Voters) > 0:
		return nil, errors.New("controller.quorum.voters already specifies the controllers: " +
			"omit --standalone and --initial-controllers, or set controller.quorum.bootstrap.servers instead")
	case o.Standalone && !b.IsController:
		return nil, errors.New("this node is not a controller: omit --standalone")
	case modes == 0 && b.IsController && len(b.Voters) == 0:
		return nil, errors.New("the initial controllers are not specified: use --standalone if this node is the only " +
			"one, --initial-controllers if there are others, " +
			"or --no-initial-controllers if this node joins a cluster")
	}
	var voters []quorum.Voter
	for _, entry := range o.InitialControllers {
		v, err := parseController(entry, b.ControllerListenerNames[0])
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(voters, func(other quorum.Voter) bool {
			return other.ID == v.ID || other.DirectoryID == v.DirectoryID
		}) {
			return nil, fmt.Errorf("--initial-controllers: node %d or its directory id is listed twice", v.ID)
		}
		voters = append(voters, v)
	}
	listed := slices.ContainsFunc(voters, func(v quorum.Voter) bool { return v.ID == b.NodeID })
	if len(voters) > 0 && b.IsController && !listed {
		return nil, fmt.Errorf("--initial-controllers does not list this node, whose node.id is %d", b.NodeID)
	}
	return voters, nil
}

// parseController parses a controller in the form id@host:port:directory-id.
func parseController(s, listener string) (quorum.Voter, error) {
	malformed := fmt.Errorf(
		"--initial-controllers: %q is not of the form id@host:port:directory-id, such as 1@broker1:9093:%v",
		s, kafka.NewUUID())
	id, addressAndDir, ok := strings.Cut(s, "@")
	node, err := strconv.ParseInt(id, 10, 32)
	colon := strings.LastIndexByte(addressAndDir, ':')
	if !ok || err != nil || node < 0 || colon < 0 {
		return quorum.Voter{}, malformed
	}
	directory, err := kafka.ParseUUID(addressAndDir[colon+1:])
	host, port, ok := config.ParseHostPort(addressAndDir[:colon])
	if err != nil || !ok || directory.IsZero() {
		return quorum.Voter{}, malformed
	}
	return quorum.StandaloneVoter(kafka.NodeID(node), directory, quorum.Endpoint{
		Name: listener,
		Host: host,
		Port: uint16(port),
	}), nil
}

package broker

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"moldau.dev/moldau/broker/internal/kraft/quorum"
	"moldau.dev/moldau/broker/internal/storage"
	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
)

// survey is what the log directories hold already. Whoever begins a new metadata log has to
// look at it first: that log would know none of the partitions.
type survey struct {
	// metadata is the log directory with the metadata log, empty if there is none.
	metadata string
	// partitions are the directories of partitions in service, strays those that were set aside.
	partitions, strays []string
	// unformatted are the directories in directories without meta.properties.
	unformatted []string
}

// survey looks at the log directories where something might begin anew, and changes nothing.
// The others may be on a disk that fails, which is no reason not to start.
func (d *logDirs) survey(b *config.Broker) (*survey, error) {
	s := &survey{}
	inPlace, err := quorum.IsFormatted(d.fs, b.MetadataDir)
	if err != nil {
		return nil, unusable(b.MetadataDir, err)
	}
	if inPlace {
		s.metadata = b.MetadataDir
	}
	for _, dir := range d.dirs {
		if inPlace && dir.meta.ClusterID != "" {
			continue
		}
		if err := s.add(d, dir, slices.Contains(b.LogDirs, dir.path)); err != nil {
			return nil, unusable(dir.path, err)
		}
	}
	return s, nil
}

// add looks at one directory; serves says that its partitions count.
func (s *survey) add(d *logDirs, dir logDir, serves bool) error {
	entries, err := d.fs.ReadDir(dir.path)
	if err != nil {
		return err
	}
	for _, e := range entries {
		if storage.OfVolume(e.Name()) || !vfs.IsDir(d.fs, dir.path, e) {
			continue
		}
		path := filepath.Join(dir.path, e.Name())
		tp, state, ok := storage.ParseFolderName(e.Name())
		switch {
		case !ok || !serves || tp.Topic == kafka.ClusterMetadataTopic:
		case state == storage.FolderOK:
			s.partitions = append(s.partitions, path)
		case state == storage.FolderStray:
			s.strays = append(s.strays, path)
		}
		if dir.meta.ClusterID == "" {
			s.unformatted = append(s.unformatted, path)
		}
	}
	formatted, err := quorum.IsFormatted(d.fs, dir.path)
	if formatted && s.metadata == "" {
		s.metadata = dir.path
	}
	return err
}

// checkStart refuses a start that would begin anew beside what is there: a second metadata
// log, a new cluster on top of partitions, a new identity for somebody's directory.
// founds says that the node would found a cluster if it had no metadata log.
func (d *logDirs) checkStart(b *config.Broker, cfg Config, founds bool) error {
	s, err := d.survey(b)
	if err == nil {
		err = s.checkMoved(b)
	}
	if err != nil {
		return err
	}
	alone := s.metadata == "" && founds
	if alone && len(s.partitions) > 0 {
		return fmt.Errorf("there is no metadata log in %s, but there are partitions (%s, %d in all), which a new cluster would not know: "+
			"restore the directory %s-0, or set metadata.log.dir to where it is; if it is lost, or the metadata was in ZooKeeper, "+
			"take the topics into a new cluster with: %s", b.MetadataDir, s.partitions[0], len(s.partitions), kafka.ClusterMetadataTopic, cfg.adoptCommand())
	}
	formatted := slices.IndexFunc(d.dirs, func(dir logDir) bool { return dir.meta.ClusterID != "" })
	if alone && formatted >= 0 && d.metadata.meta.ClusterID == "" {
		return fmt.Errorf("log directory %s is new, but %s belongs to cluster %s, whose metadata log is missing: mount the disk that has it, "+
			"or set metadata.log.dir to where it is; if it is lost, and all topics with it, begin anew with: %s",
			d.metadata.path, d.dirs[formatted].path, d.clusterID, cfg.adoptCommand())
	}
	if len(s.unformatted) > 0 {
		dir, folder := filepath.Split(s.unformatted[0])
		return fmt.Errorf("log directory %s has no %s, but holds the directory %s: restore the file if this is a Kafka data directory, or choose an empty directory with log.dirs",
			filepath.Clean(dir), checkpoint.MetaPropertiesFile, folder)
	}
	return nil
}

// checkMoved refuses to do without a metadata log that is in another log directory: a changed
// order of log.dirs, or a new disk in front, changes where it is expected.
func (s *survey) checkMoved(b *config.Broker) error {
	if s.metadata == "" || s.metadata == b.MetadataDir {
		return nil
	}
	return fmt.Errorf("the metadata log is in %s, not in %s: set metadata.log.dir=%s, or put that directory first in log.dirs", s.metadata, b.MetadataDir, s.metadata)
}

// adoptCommand is what takes the node's topics into a new cluster, with the arguments of this
// start but for secrets.
func (c Config) adoptCommand() string {
	words := []string{"moldau format --adopt"}
	if c.File != "" {
		words = append(words, shellWord(c.File))
	}
	for _, o := range c.Overrides {
		name, _, _ := strings.Cut(o, "=")
		key, ok := config.BrokerKeys().Lookup(name)
		if ok && !key.Sensitive() {
			words = append(words, "-o "+shellWord(o))
		}
	}
	return strings.Join(words, " ")
}

// shellWord quotes what a shell would not leave as it is.
func shellWord(s string) string {
	if s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return r != '_' && !strings.ContainsRune("./:=,@%+-", r) && (r < '0' || r > '9') && (r < 'a' || r > 'z') && (r < 'A' || r > 'Z')
	}) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

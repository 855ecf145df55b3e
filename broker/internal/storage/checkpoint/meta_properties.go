package checkpoint

import (
	"fmt"
	"path/filepath"
	"strconv"
	"strings"
	"time"
	"unicode/utf16"

	"moldau.dev/moldau/internal/base/propfile"
	"moldau.dev/moldau/internal/base/vfs"
	"moldau.dev/moldau/internal/kafka"
)

// MetaPropertiesFile is the name of the file that identifies a log directory.
const MetaPropertiesFile = "meta.properties"

// MetaPropertiesVersion is the version of newly written meta.properties files.
const MetaPropertiesVersion = 1

// These are the keys of meta.properties. Version 0, which ZooKeeper-based clusters use, has broker.id instead of
// node.id, and all its keys are optional.
const (
	keyVersion     = "version"
	keyClusterID   = "cluster.id"
	keyBrokerID    = "broker.id"
	keyNodeID      = "node.id"
	keyDirectoryID = "directory.id"
)

// MetaProperties identifies a log directory and the cluster and node that it belongs to.
type MetaProperties struct {
	// Version is the format version of meta.properties, which is 0 or 1.
	Version int
	// ClusterID is an arbitrary string, usually a UUID. It may be empty only in format version 0.
	ClusterID string
	// NodeID is the ID of the node that owns the directory. It may be kafka.NoNode only in format version 0.
	NodeID kafka.NodeID
	// DirectoryID is zero in a directory that was formatted before KIP-858.
	DirectoryID kafka.UUID
}

// ReadMetaProperties reads the meta.properties file of a log directory. It returns an error that matches fs.ErrNotExist
// if the directory is not formatted, and a *CorruptError if the file is malformed.
func ReadMetaProperties(fsys vfs.FS, dir string) (MetaProperties, error) {
	name := filepath.Join(dir, MetaPropertiesFile)
	data, err := vfs.ReadFile(fsys, name)
	if err != nil {
		return MetaProperties{}, err
	}
	return parseMetaProperties(name, data)
}

// WriteMetaProperties replaces the meta.properties file atomically and durably. As in Java, the file starts with a
// comment that contains the time.
func WriteMetaProperties(fsys vfs.FS, dir string, m MetaProperties, now time.Time) error {
	return vfs.WriteFileAtomic(fsys, filepath.Join(dir, MetaPropertiesFile), m.encode(now))
}

func (m MetaProperties) encode(now time.Time) []byte {
	var b strings.Builder
	fmt.Fprintf(&b, "#\n#%s\n", now.Format("Mon Jan 02 15:04:05 MST 2006"))
	property := func(key, value string) { fmt.Fprintf(&b, "%s=%s\n", key, escapeProperty(value)) }
	// Write the keys in the iteration order of Java's hash table, so that the file is identical to Kafka's.
	switch {
	case m.Version > 0:
		property(keyNodeID, strconv.Itoa(int(m.NodeID)))
	case m.NodeID != kafka.NoNode:
		property(keyBrokerID, strconv.Itoa(int(m.NodeID)))
	}
	if !m.DirectoryID.IsZero() {
		property(keyDirectoryID, m.DirectoryID.String())
	}
	property(keyVersion, strconv.Itoa(m.Version))
	if m.ClusterID != "" {
		property(keyClusterID, m.ClusterID)
	}
	return []byte(b.String())
}

// escapeProperty escapes a value as ASCII, so that a Java properties reader decodes it correctly with any character
// set.
func escapeProperty(value string) string {
	var b strings.Builder
	for i, r := range value {
		switch {
		case strings.ContainsRune(`:=#!\`, r), r == ' ' && i == 0:
			b.WriteByte('\\')
			b.WriteRune(r)
		case r < ' ' || r > '~':
			for _, unit := range utf16.Encode([]rune{r}) {
				fmt.Fprintf(&b, `\u%04X`, unit)
			}
		default:
			b.WriteRune(r)
		}
	}
	return b.String()
}

func parseMetaProperties(name string, data []byte) (MetaProperties, error) {
	props, err := propfile.ParseMap(data)
	if err != nil {
		return MetaProperties{}, corruptf(name, "%v", err)
	}
	m := MetaProperties{NodeID: kafka.NoNode, ClusterID: props[keyClusterID]}
	if m.Version, err = metaPropertiesVersion(name, props); err != nil {
		return MetaProperties{}, err
	}
	key := keyNodeID
	if m.Version == 0 {
		key = keyBrokerID
	}
	if text, ok := props[key]; ok {
		id, err := strconv.ParseInt(text, 10, 32)
		if err != nil {
			return MetaProperties{}, corruptf(name, "unable to read %s as a base-10 number: %q", key, abbreviate(text))
		}
		m.NodeID = kafka.NodeID(id)
	} else if m.Version > 0 {
		return MetaProperties{}, corruptf(name, "%s was not found", key)
	}
	if m.Version > 0 && m.ClusterID == "" {
		return MetaProperties{}, corruptf(name, "%s was not found", keyClusterID)
	}
	if text, ok := props[keyDirectoryID]; ok {
		if m.DirectoryID, err = kafka.ParseUUID(text); err != nil {
			return MetaProperties{}, corruptf(name, "unable to read %s: %v", keyDirectoryID, err)
		}
	}
	return m, nil
}

func metaPropertiesVersion(name string, props map[string]string) (int, error) {
	text, ok := props[keyVersion]
	if !ok {
		return 0, nil
	}
	version, err := strconv.ParseInt(strings.TrimSpace(text), 10, 32)
	if err != nil {
		return 0, corruptf(name, "invalid version %q", abbreviate(text))
	}
	if version != 0 && version != MetaPropertiesVersion {
		return 0, corruptf(name, "unknown version %d", version)
	}
	return int(version), nil
}

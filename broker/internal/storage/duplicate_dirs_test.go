package storage

import (
	"errors"
	"testing"
	"time"

	"moldau.dev/moldau/broker/internal/storage/checkpoint"
	"moldau.dev/moldau/internal/base/vfs/memfs"
	"moldau.dev/moldau/internal/kafka"
)

// twoDirs formats the log directories /a and /b. It also returns a function that writes a durable record to one of
// them.
func twoDirs(
	t *testing.T,
) (mem *memfs.FS, ids map[string]kafka.UUID, write func(m *Manager, topicID kafka.UUID, dir string)) {
	t.Helper()
	mem = memfs.New()
	ids = map[string]kafka.UUID{"/a": kafka.NewUUID(), "/b": kafka.NewUUID()}
	for dir, id := range ids {
		meta := checkpoint.MetaProperties{Version: 1, ClusterID: "cluster", DirectoryID: id}
		err := errors.Join(makeDurableDir(mem, dir), checkpoint.WriteMetaProperties(mem, dir, meta, time.Now()))
		if err != nil {
			t.Fatal(err)
		}
	}
	return mem, ids, func(m *Manager, topicID kafka.UUID, dir string) {
		l, err := m.Create(testPartition, topicID, ids[dir])
		if err != nil {
			t.Fatal(err)
		}
		mustAppend(t, l, newBatch(1, 100, 1))
		if err := l.Flush(t.Context(), l.LogEndOffset()); err != nil {
			t.Fatal(err)
		}
	}
}

func TestDeletedLogStaysDeletedIfPartitionIsRecreatedInOtherLogDir(t *testing.T) {
	mem, _, write := twoDirs(t)
	m := mustOpen(t, testOptions(mem, topicConfig(5000), "/a", "/b"))
	topicID := kafka.NewUUID()
	defer mustClose(t, m)
	write(m, topicID, "/a")
	if err := m.Delete(testPartition); err != nil {
		t.Fatal(err)
	}
	write(m, topicID, "/b")
	mustClose(t, mustOpen(t, testOptions(mem.CrashClone(memfs.CrashOptions{}), topicConfig(5000), "/a", "/b")))
}

func TestMetadataResolvesDuplicatePartitionDirectories(t *testing.T) {
	old, current := kafka.NewUUID(), kafka.NewUUID()
	for name, test := range map[string]struct {
		a, b           kafka.UUID
		assigned, want string
	}{
		"the topic was created again":                         {old, current, "", "/b"},
		"the topic ID takes precedence over the directory ID": {current, old, "/b", "/a"},
		"the replica was reassigned to the second directory":  {current, current, "/b", "/b"},
		"the replica was reassigned to the first directory":   {current, current, "/a", "/a"},
		"Open fails if the metadata does not decide":          {current, current, "", ""},
	} {
		t.Run(name, func(t *testing.T) {
			mem, ids, write := twoDirs(t)
			for dir, topicID := range map[string]kafka.UUID{"/a": test.a, "/b": test.b} {
				m := mustOpen(t, testOptions(mem, topicConfig(5000), dir))
				write(m, topicID, dir)
				mustClose(t, m)
			}
			o := testOptions(mem, topicConfig(5000), "/a", "/b")
			o.Assigned = func(kafka.TopicPartition) (kafka.UUID, kafka.UUID) { return current, ids[test.assigned] }
			m, err := Open(t.Context(), o)
			if _, rejected := errors.AsType[*duplicateError](err); rejected && test.want == "" {
				return
			} else if err != nil {
				t.Fatal(err)
			}
			defer mustClose(t, m)
			l, _ := m.Log(testPartition)
			if l.LogDir() != test.want || len(m.strays) != 1 || m.strays[0].LogEndOffset != 1 {
				t.Errorf("got the log in %s and the strays %+v", l.LogDir(), m.strays)
			}
		})
	}
}

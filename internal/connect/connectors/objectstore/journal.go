package objectstore

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"moldau.dev/moldau/connect"
	"moldau.dev/moldau/internal/objstore"
)

const (
	// journalRoot is the directory of all plans, below layout.root. Query engines skip names that begin with _.
	journalRoot = "_moldau/"
	// maxPlanSize limits a stored plan. It allows for the JSON encoding of everything that maxIndex counts.
	maxPlanSize = 8 * maxIndex
	deleteAlert = "plans_not_deleted"
)

var errFenced = errors.New("another task has written this partition in the meantime. The task continues from the " +
	"new position when it restarts. If this repeats, check that no other cluster runs a connector with the same " +
	"name and bucket")

// plan says which objects hold the records with the offsets from Start to End-1.
type plan struct {
	TopicID string `json:"topicId"`
	Start   int64  `json:"start"`
	End     int64  `json:"end"`
	// History has the records up to End. The plans of Moldau 0.2 lack it.
	History connect.History `json:"history,omitzero"`
	// Names holds the name of each group.
	Names []string `json:"names"`
	// Routes holds the changes from one group to another, as appendRoute encodes them. The first group is 0.
	Routes []byte `json:"routes,omitempty"`
	// Replaced holds the sorted keys that existed before the plan.
	Replaced []string `json:"replaced,omitempty"`
}

// route assigns the records from an offset on to a group.
type route struct {
	offset int64
	group  int
}

func appendRoute(dst []byte, previous, next route) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(dst, uint64(next.offset-previous.offset)), uint64(next.group))
}

func readRoute(data []byte, previous route) (next route, rest []byte, ok bool) {
	distance, n := binary.Uvarint(data)
	if n <= 0 {
		return next, nil, false
	}
	group, m := binary.Uvarint(data[n:])
	if m <= 0 {
		return next, nil, false
	}
	return route{previous.offset + int64(distance), int(group)}, data[n+m:], true
}

func decodePlan(data []byte) (*plan, error) {
	p := new(plan)
	if err := json.Unmarshal(data, p); err != nil {
		return nil, err
	}
	if p.Start < 0 || p.End <= p.Start || len(p.Names) == 0 {
		return nil, errors.New("it has no records")
	}
	if p.History.End() != p.End {
		p.History = connect.HistoryBefore(p.End)
	}
	for at, rest := (route{offset: p.Start}), p.Routes; len(rest) > 0; {
		next, unread, ok := readRoute(rest, at)
		if !ok || next.offset <= at.offset || next.group < 0 || next.group >= len(p.Names) {
			return nil, errors.New("its routes are invalid")
		}
		at, rest = next, unread
	}
	return p, nil
}

// journal stores the plans of one Kafka partition. Normally only the latest one exists.
type journal struct {
	store   objstore.Store
	dir     string
	monitor connect.Monitor
	// latest is the number of the latest known plan. The first plan has the number 1.
	latest int64
}

func (l *layout) connectorDir(connector string) string {
	// Escape dots too, because a connector may be named "..".
	return l.root + journalRoot + strings.ReplaceAll(url.PathEscape(connector), ".", "%2E") + "/"
}

func (l *layout) journalDir(connector string, id connect.TopicPartition) string {
	return l.connectorDir(connector) + id.String() + "/"
}

func (j *journal) key(number int64) string { return fmt.Sprintf("%s%019d.plan", j.dir, number) }

// list returns the numbers of the lowest and the highest stored plan, or zeros if there is none.
func (j *journal) list(ctx context.Context) (lowest, highest int64, _ error) {
	for object, err := range j.store.List(ctx, j.dir) {
		if err != nil {
			return 0, 0, err
		}
		number, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimPrefix(object.Key, j.dir), ".plan"), 10, 64)
		if number <= 0 {
			continue
		}
		highest = max(highest, number)
		if lowest == 0 || number < lowest {
			lowest = number
		}
	}
	return lowest, highest, nil
}

// load returns the latest plan, or nil if there is none.
func (j *journal) load(ctx context.Context) (_ *plan, err error) {
	_, j.latest, err = j.list(ctx)
	if j.latest == 0 {
		return nil, err
	}
	data, err := objstore.ReadAll(ctx, j.store, j.key(j.latest), maxPlanSize)
	if err == nil {
		_, err = j.confirm(ctx, j.latest)
	}
	if err != nil {
		return nil, err
	}
	p, err := decodePlan(data)
	if err != nil {
		return nil, fmt.Errorf("the plan %s in %v is damaged: %w. Stop the connector and set its offsets, which "+
			"deletes the plan", j.key(j.latest), j.store, err)
	}
	return p, nil
}

// confirm returns errFenced if a later plan exists. Otherwise it returns the number of the lowest plan.
//
// A conditional write alone is not enough, because old plans are deleted, and a paused task can then reuse a number.
// A plan is deleted only after a later one was stored, so the highest number has never been reused.
func (j *journal) confirm(ctx context.Context, number int64) (lowest int64, _ error) {
	lowest, highest, err := j.list(ctx)
	if highest > number {
		return 0, fmt.Errorf("use the plan %s in %v: %w", j.key(number), j.store, errFenced)
	}
	return lowest, err
}

// append stores the next plan. After an error other than errFenced, it must be called again with the same plan.
func (j *journal) append(ctx context.Context, p *plan) error {
	data, err := json.Marshal(p)
	if err != nil {
		return err
	}
	number := j.latest + 1
	err = j.store.Create(ctx, j.key(number), bytes.NewReader(data), int64(len(data)))
	if errors.Is(err, fs.ErrExist) {
		// An earlier attempt may have succeeded although it returned an error.
		var stored []byte
		stored, err = objstore.ReadAll(ctx, j.store, j.key(number), maxPlanSize)
		if err == nil && !bytes.Equal(stored, data) {
			err = fmt.Errorf("store the plan %s in %v: %w", j.key(number), j.store, errFenced)
		}
	}
	if err != nil {
		return err
	}
	lowest, err := j.confirm(ctx, number)
	if err != nil {
		return err
	}
	j.latest = number
	j.prune(ctx, lowest)
	return nil
}

// prune deletes the previous plan, and the lowest one. Plans that earlier failures have left thus disappear gradually.
func (j *journal) prune(ctx context.Context, lowest int64) {
	if lowest == 0 || lowest == j.latest {
		return
	}
	message := ""
	for _, number := range slices.Compact([]int64{lowest, j.latest - 1}) {
		if err := j.store.Delete(ctx, j.key(number)); err != nil {
			message = fmt.Sprintf("Old plans accumulate and slow the connector down: %v.", err)
		}
	}
	j.monitor.SetAlert(deleteAlert, message)
}

// EditOffsets deletes the plans of the edited partitions, which would otherwise take precedence over lower offsets.
func (s *sink) EditOffsets(ctx context.Context, connector string, offsets []connect.Offset) error {
	if !s.bucket.hasJournal {
		return nil
	}
	if err := s.bucket.open(); err != nil {
		return err
	}
	dirs := []string{s.connectorDir(connector)}
	if len(offsets) > 0 {
		dirs = nil
	}
	for _, o := range offsets {
		id := fmt.Sprintf("%v-%v/", o.Partition["kafka_topic"], o.Partition["kafka_partition"])
		dirs = append(dirs, s.connectorDir(connector)+id)
	}
	return forEach(dirs, func(dir string) error {
		for object, err := range s.bucket.store.List(ctx, dir) {
			if err == nil {
				err = s.bucket.store.Delete(ctx, object.Key)
			}
			if err != nil {
				return err
			}
		}
		return nil
	})
}

package planner

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

// A change of these bytes makes the state of running queries unreadable.
func TestInternalEncodingIsStableAndHasOnlyNeededColumns(t *testing.T) {
	s := scriptWithStreams(t, "a")
	s.topics["a"] = 2
	require.NoError(t, s.execute("CREATE TABLE t AS SELECT SUM(n) FROM a WHERE l[1] = 1 GROUP BY UCASE(k)"))
	require.NoError(t, s.send(`a 0 k {"n":5,"l":[1]}`))
	r := s.driver.Records("q-group-repartition")[0]
	require.Equal(t, "0c0207024b 030a00", fmt.Sprintf("%x %x", r.Key, r.Value))
	store, _ := s.query.Topology.FindStore("aggregate")
	change := s.driver.Changelog(store)[0]
	require.Equal(t, "0c0207024b 030a01", fmt.Sprintf("%x %x", change.Key, change.Value))
}

func TestQueryOfAnEarlierReleaseGetsNoSortBuffer(t *testing.T) {
	s := scriptWithStreams(t, "a")
	c, err := s.plan("CREATE TABLE t AS SELECT k, LATEST_BY_OFFSET(n) FROM a GROUP BY k")
	require.NoError(t, err)
	require.Contains(t, s.build(c.Query).Topology.Plan.InternalTopics(), "q-a-sort-buffer-changelog")
	c.Query.SortsRows = false
	require.Equal(t, []string{"q-aggregate-changelog"}, s.build(c.Query).Topology.Plan.InternalTopics())
}

func TestPushQueryWarnsThatItDoesNotSort(t *testing.T) {
	s := scriptWithStreams(t, "a")
	require.NoError(t, s.execute("CREATE STREAM derived AS SELECT * FROM a"))
	for source, warnings := range map[string]int{"a": 0, "derived": 1} {
		c, err := s.plan("SELECT k, LATEST_BY_OFFSET(n) FROM " + source + " GROUP BY k EMIT CHANGES")
		require.NoError(t, err)
		require.Len(t, c.Query.Warnings, warnings)
	}
}

func TestOnlyMisplacedRowsPassThroughATopic(t *testing.T) {
	s := scriptWithStreams(t, "a")
	s.topics["a"] = 3
	require.NoError(t, s.execute("CREATE TABLE t AS SELECT COUNT(*) FROM a GROUP BY k"))
	for partition := range 3 {
		require.NoError(t, s.send(fmt.Sprintf("a/%d 0 k {}", partition)))
	}
	require.Len(t, s.driver.Records("q-group-repartition"), 2)
}

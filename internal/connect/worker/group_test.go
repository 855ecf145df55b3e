package worker

import (
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/connect/api"
)

func TestChangingOneConnectorRestartsNoOtherTask(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a, b := c.start("a"), c.start("b")
		a.put("steady", source("tasks.max=2"))
		b.put("changing", source("tasks.max=4"))
		a.awaitLoad(3)
		b.put("changing", source("tasks.max=1", "port=1"))
		a.awaitStates("changing", "RUNNING RUNNING")
		must.OK(t, a.Pause(t.Context(), "changing"))
		b.awaitStates("changing", "PAUSED PAUSED")
		if running := c.attempts("changing"); len(running) > 0 {
			t.Errorf("%d paused tasks run", len(running))
		}
		must.OK(t, a.Stop(t.Context(), "changing"))
		b.awaitStates("changing", "STOPPED")
		must.OK(t, b.Resume(t.Context(), "changing"))
		a.awaitStates("changing", "RUNNING RUNNING")
		must.OK(t, b.Delete(t.Context(), "changing"))
		a.awaitLoad(1)
		b.awaitLoad(1)
		if starts := c.startsOf("steady"); starts != 2 {
			t.Errorf("the two other tasks were started %d times", starts)
		}
	})
}

func TestNewWorkerTakesItsShareAndHandsItBackAtOnce(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("c", source("tasks.max=5"))
		a.awaitLoad(5)
		b := c.start("b")
		b.awaitLoad(2)
		a.awaitLoad(3)
		must.OK(t, b.stop())
		if took := a.awaitLoad(5); took > 2*time.Second {
			t.Errorf("the handover took %v", took)
		}
		if starts := c.startsOf("c"); starts != 5+2+2 {
			t.Errorf("tasks were started %d times, but only two had to move", starts)
		}
	})
}

func TestTasksOfAnUnreachableWorkerMoveWithinTenSeconds(t *testing.T) {
	for _, victim := range []string{"leader", "follower"} {
		t.Run(victim, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				lost, survivor := c.start("a"), c.start("b")
				if victim == "follower" {
					lost, survivor = survivor, lost
				}
				survivor.put("c", source("tasks.max=4"))
				lost.awaitLoad(2)
				lost.setCut(true)
				if took := survivor.awaitLoad(4); took > 8*time.Second {
					t.Errorf("the failover took %v", took)
				}
				lost.awaitLoad(0)
				if health := lost.Health(); health.Status != api.Unhealthy {
					t.Errorf("the health without a group is %v", health)
				}
				lost.setCut(false)
				lost.awaitLoad(2)
				survivor.awaitStates("c", "RUNNING RUNNING RUNNING RUNNING RUNNING")
			})
		})
	}
}

func TestTasksSurviveARestartOfTheBroker(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("c", source())
		a.awaitLoad(1)
		c.Kill()
		a.awaitStates("c", "RUNNING RUNNING")
		c.Start()
		a.put("d", source())
		a.awaitLoad(2)
		if starts := c.startsOf("c"); starts != 1 {
			t.Errorf("the task was started %d times", starts)
		}
	})
}

func TestGroupOfAnotherProtocolIsAnError(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.CreateTopic("t", 1)
		c.Produce("t", "v")
		c.Client(kgo.ConsumerGroup("g"), kgo.ConsumeTopics("t")).PollFetches(t.Context())
		a := c.startDormant("a")
		_, err := a.Put(t.Context(), "c", source(), alice)
		wantError(t, err, http.StatusServiceUnavailable, "Java workers")
		<-a.done
		if err := a.stop(); err == nil || !strings.Contains(err.Error(), "stop all of them first") {
			t.Errorf("Run returned %v", err)
		}
		if records := c.configRecords(); len(records) > 0 {
			t.Errorf("the worker has written %q", records)
		}
	})
}

func TestUnsuitableConfigTopicIsAnError(t *testing.T) {
	for want, create := range map[string]func(*cluster){
		"must have one":   func(c *cluster) { c.CreateTopic("configs", 2, "cleanup.policy=compact") },
		"would lose data": func(c *cluster) { c.CreateTopic("configs", 1) },
	} {
		t.Run(want, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				create(c)
				a := c.startDormant("a")
				a.Wake()
				<-a.done
				if err := a.stop(); err == nil || !strings.Contains(err.Error(), want) {
					t.Errorf("Run returned %v", err)
				}
			})
		})
	}
}

func TestWorkerStartsOnATopicWhoseRecordsHaveExpired(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		c.CreateTopic("statuses", 1, "retention.ms=1000")
		c.Produce("statuses", "old")
		time.Sleep(time.Hour)
		_, err := kadm.NewClient(c.Client()).AlterTopicConfigs(t.Context(),
			[]kadm.AlterConfig{{Name: "cleanup.policy", Value: new("compact")}}, "statuses")
		must.OK(t, err)
		c.start("a")
	})
}

func TestWorkersFollowADeletedTopic(t *testing.T) {
	for topic, tasks := range map[string]int{"configs": 0, "statuses": 1} {
		t.Run(topic, func(t *testing.T) {
			withCluster(t, func(t *testing.T, c *cluster) {
				a, b := c.start("a"), c.start("b")
				a.put("old", source())
				a.awaitStates("old", "RUNNING RUNNING")
				_, err := kadm.NewClient(c.Client()).DeleteTopic(t.Context(), topic)
				must.OK(t, err)
				time.Sleep(time.Minute)
				a.put("new", source("tasks.max=2"))
				a.awaitStates("new", "RUNNING RUNNING RUNNING")
				b.awaitStates("new", "RUNNING RUNNING RUNNING")
				if running := c.attempts("old"); len(running) != tasks {
					t.Errorf("%d old tasks run, want %d", len(running), tasks)
				}
			})
		})
	}
}

func TestWorkerForgetsTheRecordsThatTheBrokerHasLost(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("kept", source())
		c.Restart()
		a.put("lost", source("tasks.max=5"))
		a.awaitLoad(6)
		c.PowerFailure()
		c.Start()
		time.Sleep(time.Minute)
		a.put("new", source())
		a.awaitStates("new", "RUNNING RUNNING")
		a.awaitLoad(2)
	})
}

func TestOffsetsCanBeEditedAfterCompaction(t *testing.T) {
	withCluster(t, func(t *testing.T, c *cluster) {
		a := c.start("a")
		a.put("c", source())
		a.awaitLoad(1)
		must.OK(t, a.Stop(t.Context(), "c"))
		must.OK(t, a.EditOffsets(t.Context(), "c", nil))
		a.put("c", source("port=1"))
		_, err := kadm.NewClient(c.Client()).AlterTopicConfigs(t.Context(), []kadm.AlterConfig{
			{Name: "max.compaction.lag.ms", Value: new("1000")}, {Name: "min.cleanable.dirty.ratio", Value: new("0")},
		}, "configs")
		must.OK(t, err)
		c.eventually("the topic is compacted", func() bool {
			time.Sleep(5 * time.Second)
			c.write("configs", "session-key={}")
			return !slices.Contains(c.configRecords(), `commit-c={"tasks":1}`)
		})
		must.OK(t, c.start("b").EditOffsets(t.Context(), "c", nil))
	}, "exactly.once.source.support=enabled")
}

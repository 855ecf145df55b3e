package worker

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"moldau.dev/moldau/internal/base/pause"
	"moldau.dev/moldau/internal/base/sorts"
	"moldau.dev/moldau/internal/connect/api"
)

// Differs from Kafka: the protocol type is not "connect". The coordinator therefore keeps Java workers and Moldau's
// workers out of each other's groups. In a mixed group, a worker would be given classes that it does not have.
const (
	protocolType = "moldau-connect"
	protocolName = "sticky-v1"
)

// leaseSessions is the number of session timeouts without contact to the coordinator after which a worker stops its
// tasks. It is more than one, so that the failover of the coordinator does not restart all tasks.
const leaseSessions = 3

// assignment is what the leader tells a worker.
type assignment struct {
	// Leader is the ID of the leader, as in statuses.
	Leader string `json:"leader"`
	// ConfigOffset is the first offset of the config topic that the leader had not read.
	ConfigOffset int64        `json:"configOffset"`
	Tasks        []api.TaskID `json:"tasks"`
	// Removed lists the tasks that no longer exist, but that any worker still claims.
	Removed []api.TaskID `json:"removed"`
}

// covers reports whether the leader has known the tasks of a state.
func (a *assignment) covers(s *configState) bool { return a.ConfigOffset > s.taskSetOffset }

// membership is the state of a worker in its classic Kafka group.
type membership struct {
	id string
	// assignment is the latest assignment from the group's leader, and generation is the group generation in which it
	// was made. assigned holds its tasks as a set.
	assignment
	generation int32
	assigned   map[api.TaskID]bool
	isLeader   bool
	// revoked lists the tasks that the worker has claimed but not received. The group waits until they have stopped.
	revoked    []api.TaskID
	mustRejoin bool
	// lastContact is the start of the latest request with which the coordinator has confirmed the membership.
	lastContact time.Time
}

func (h *herder) isLeader() bool { return h.member.isLeader && h.stopReason == nil }

// forfeit drops the assignment, because the group may have given the tasks to other workers.
func (h *herder) forfeit(reason error) {
	if len(h.member.assigned) > 0 {
		h.logger.Warn("The Connect worker has lost its group, and stops its tasks", "error", reason)
	}
	m := &h.member
	m.generation, m.assigned, m.isLeader, m.mustRejoin = noGeneration, nil, false, true
}

// keepJoining joins the group whenever the assignment is out of date. Tasks keep running during a rebalance.
func (h *herder) keepJoining(ctx context.Context) error {
	for {
		if err := h.retry(ctx, "join its group", func() error { return h.noteObstacle(h.join(ctx)) }); err != nil {
			return err
		}
		if err := h.await(ctx, h.needsRebalance); err != nil {
			return err
		}
	}
}

func (h *herder) needsRebalance() bool {
	hasStopped := func(id api.TaskID) bool { return h.tasks[id] == nil }
	return h.member.mustRejoin || !h.member.covers(h.configs) || slices.ContainsFunc(h.member.revoked, hasStopped)
}

// join takes part in rebalances until one of them completes.
func (h *herder) join(ctx context.Context) error {
	if err := h.checkOrigin(ctx); errors.Is(err, errNewOrigin) {
		return fatalError{err} // The next herder joins.
	} else if err != nil {
		return err
	}
	for {
		switch err := h.rebalance(ctx); {
		case errors.Is(err, kerr.MemberIDRequired), errors.Is(err, kerr.RebalanceInProgress),
			errors.Is(err, kerr.IllegalGeneration):
		case errors.Is(err, kerr.UnknownMemberID):
			h.update(func() {
				h.forfeit(err)
				h.member.id = ""
			})
		case errors.Is(err, kerr.InconsistentGroupProtocol):
			return fatalf("cannot join the group %s, because Java workers or other clients use it. "+
				"To take over their connectors, stop all of them first. "+
				"To run beside them, choose another group.id and other internal topics: %w", h.settings.GroupID, err)
		case errors.Is(err, kerr.InvalidSessionTimeout):
			return fatalf("the brokers reject the worker's session.timeout.ms. Choose a value between their "+
				"group.min.session.timeout.ms and group.max.session.timeout.ms: %w", err)
		case errors.Is(err, kerr.GroupAuthorizationFailed):
			return fatalf("cannot join the group %s. Give the worker the permission Read on it: %w",
				h.settings.GroupID, err)
		default:
			return err
		}
	}
}

func (h *herder) rebalance(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, h.settings.rebalanceTimeout+attemptTimeout)
	defer cancel()
	joined, own, err := h.sendClaim(ctx)
	if err != nil {
		return err
	}
	request := kmsg.NewPtrSyncGroupRequest()
	request.Group, request.Generation, request.MemberID = h.settings.GroupID, joined.Generation, joined.MemberID
	request.ProtocolType, request.Protocol = new(protocolType), new(protocolName)
	isLeader := joined.LeaderID == joined.MemberID
	if isLeader {
		if request.GroupAssignment, err = h.assignMembers(ctx, joined.Members); err != nil {
			return err
		}
	}
	start := time.Now()
	synced, err := request.RequestWith(ctx, h.client)
	if err == nil {
		err = kerr.ErrorForCode(synced.ErrorCode)
	}
	if err != nil {
		return err
	}
	var received assignment
	if err := json.Unmarshal(synced.MemberAssignment, &received); err != nil {
		return fmt.Errorf("cannot decode the assignment: %w", err)
	}
	assigned := setOf(received.Tasks)
	h.update(func() {
		if h.member.generation == noGeneration {
			h.logger.Info(
				"The Connect worker has joined its group",
				"group",
				h.settings.GroupID,
				"leader",
				received.Leader,
			)
		}
		h.hasStarted = true
		h.member = membership{
			id: joined.MemberID, assignment: received, generation: joined.Generation, assigned: assigned,
			isLeader: isLeader, revoked: own.except(assigned), lastContact: start,
		}
	})
	return nil
}

// sendClaim sends a JoinGroup request, and returns the response and the claim in the request.
func (h *herder) sendClaim(ctx context.Context) (_ *kmsg.JoinGroupResponse, own claim, _ error) {
	request := kmsg.NewPtrJoinGroupRequest()
	h.locked(func() {
		request.MemberID = h.member.id
		own = claim{Generation: h.member.generation, Owned: sorts.SortedKeysFunc(h.member.assigned, compareIDs)}
		for id := range h.tasks {
			if !h.member.assigned[id] {
				own.Stopping = append(own.Stopping, id)
			}
		}
	})
	request.Group, request.ProtocolType = h.settings.GroupID, protocolType
	request.SessionTimeoutMillis = millis(h.settings.sessionTimeout)
	request.RebalanceTimeoutMillis = millis(h.settings.rebalanceTimeout)
	request.Protocols = []kmsg.JoinGroupRequestProtocol{{Name: protocolName, Metadata: encode(own)}}
	response, err := request.RequestWith(ctx, h.client)
	if err != nil {
		return nil, own, err
	}
	if err = kerr.ErrorForCode(response.ErrorCode); err == nil || errors.Is(err, kerr.MemberIDRequired) {
		h.locked(func() { h.member.id = response.MemberID })
	}
	return response, own, err
}

// assignMembers computes the assignments on the leader.
func (h *herder) assignMembers(
	ctx context.Context, members []kmsg.JoinGroupResponseMember,
) (assignments []kmsg.SyncGroupRequestGroupAssignment, _ error) {
	if err := h.configLog.readToEnd(ctx); err != nil {
		return nil, err
	}
	common := assignment{Leader: h.worker.opts.ID}
	var tasks []api.TaskID
	h.locked(func() { tasks, common.ConfigOffset = h.configs.runnableTasks(), h.configLog.next[0] })
	exists := setOf(tasks)
	claims := make([]claim, len(members))
	for i, member := range members {
		if err := json.Unmarshal(member.ProtocolMetadata, &claims[i]); err != nil {
			return nil, fmt.Errorf("cannot decode the metadata of the member %s: %w", member.MemberID, err)
		}
		common.Removed = append(common.Removed, claims[i].except(exists)...)
	}
	for i, share := range assign(tasks, claims) {
		common.Tasks = share
		assignments = append(assignments,
			kmsg.SyncGroupRequestGroupAssignment{MemberID: members[i].MemberID, MemberAssignment: encode(common)})
	}
	return assignments, nil
}

// keepHeartbeating also runs during a rebalance, so that the worker can tell a slow rebalance from a lost connection.
func (h *herder) keepHeartbeating(ctx context.Context) {
	for pause.For(ctx, h.settings.heartbeatInterval) == nil {
		h.heartbeat(ctx)
	}
}

func (h *herder) heartbeat(ctx context.Context) {
	request := kmsg.NewPtrHeartbeatRequest()
	request.Group = h.settings.GroupID
	h.locked(func() { request.MemberID, request.Generation = h.member.id, h.member.generation })
	if request.Generation == noGeneration {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, h.settings.sessionTimeout/2)
	defer cancel()
	start := time.Now()
	response, err := request.RequestWith(ctx, h.client)
	if err == nil {
		err = kerr.ErrorForCode(response.ErrorCode)
	}
	h.update(func() {
		m := &h.member
		if m.id != request.MemberID || m.generation != request.Generation {
			return // A rebalance has completed in the meantime.
		}
		switch isRebalancing := errors.Is(err, kerr.RebalanceInProgress) || errors.Is(err, kerr.IllegalGeneration); {
		case err == nil || isRebalancing:
			m.mustRejoin = m.mustRejoin || isRebalancing
			if start.After(m.lastContact) {
				m.lastContact = start
			}
		case errors.Is(err, kerr.UnknownMemberID),
			time.Since(m.lastContact) > leaseSessions*h.settings.sessionTimeout:
			h.forfeit(err)
		default:
			h.obstacle = err
		}
	})
}

// leave makes the group rebalance at once, instead of after the session timeout.
func (h *herder) leave(ctx context.Context) {
	request := kmsg.NewPtrLeaveGroupRequest()
	h.locked(func() { request.MemberID = h.member.id })
	if request.MemberID == "" {
		return
	}
	request.Group, request.Members = h.settings.GroupID, []kmsg.LeaveGroupRequestMember{{MemberID: request.MemberID}}
	ctx, cancel := context.WithTimeout(ctx, farewellTimeout)
	defer cancel()
	if _, err := request.RequestWith(ctx, h.client); err != nil {
		h.logger.Info("The Connect worker cannot leave its group, so its tasks move after the session timeout",
			"error", err)
	}
}

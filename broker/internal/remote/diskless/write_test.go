package diskless

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"moldau.dev/moldau/broker/internal/base/flex"
	"moldau.dev/moldau/broker/internal/metadata"
	"moldau.dev/moldau/broker/internal/replica"
	"moldau.dev/moldau/broker/internal/storage/producerstate"
	"moldau.dev/moldau/internal/base/must"
	"moldau.dev/moldau/internal/kafka"
	"moldau.dev/moldau/internal/kafka/config"
	"moldau.dev/moldau/internal/kafka/extension/storetag"
	"moldau.dev/moldau/internal/objstore/memstore"
)

func TestBatchesOfOneRequestShareAnObjectAndReachTheirLeaders(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		o := f.startOther()
		led, followed, leader := f.create("a", self), f.create("b", other, self), o.create("b", self)
		writes := []*Write{writeTo(followed, "1"), writeTo(led, "2"), writeTo(followed, "3"), writeTo(led, "4")}
		must.OK(t, f.produce(writes...))
		wantEqual(t, "the local log", f.content(led), "(2)(4)")
		wantEqual(t, "the remote log", f.content(leader), "(1)(3)")
		wantEqual(t, "the offset of a forwarded batch", writes[2].Appended.FirstOffset, 1)
		wantEqual(t, "the leader must acknowledge", o.calls[0].appends[0].needsAck, true)
		size, got := int64(4*len(newBatch("1"))), f.Status()
		wantEqual(t, "the status", got, storetag.DisklessStatus{
			Uploads: 1, UploadBytes: size, ProducedBytes: size, SameRackBytes: size, Downloads: 4, DownloadBytes: size,
			BufferLimitBytes: testBufferBytes, CacheLimitBytes: got.CacheLimitBytes,
		})
	})
}

func TestBatchesGoToDiskWhileABrokerCannotUseTheStore(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		r := f.create("a", self)
		claim := func(brokers ...kafka.NodeID) metadata.Record {
			return metadata.StoreClaim{StoreView: metadata.StoreView{ID: "id"}, Brokers: brokers}.Record()
		}
		for _, change := range []metadata.Record{
			&metadata.RegisterBrokerRecord{BrokerID: other}, registration(other), claim(self), claim(self, other),
		} {
			f.apply(change)
			must.OK(t, f.produce(writeTo(r, "1")))
		}
		wantEqual(t, "the log", f.content(r), "1(1)1(1)")
	})
}

func TestOnlyAnUnencryptedStoreIsSupported(t *testing.T) {
	encrypted := map[string]string{"encryption.enabled": " True"}
	wantEqual(t, "no store", IsSupported(config.StoreSettings{}), false)
	wantEqual(t, "a store", IsSupported(config.StoreSettings{URL: "s3://b"}), true)
	wantEqual(t, "encryption", IsSupported(config.StoreSettings{URL: "s3://b", ManagerConfig: encrypted}), false)
}

func TestFollowerTakesOnlyDisklessBatchesFromItsRack(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		led, followed := f.create("a", self), f.create("b", other, self)
		wantEqual(t, "a leader", f.Takes(nil, led, false), true)
		wantEqual(t, "a follower in the rack", f.Takes(nil, followed, true), true)
		wantEqual(t, "a follower in another rack", f.Takes(nil, followed, false), false)
		must.OK(t, f.produce(writeTo(led, "1"), writeTo(followed, "1")))
		setDiskless(led, false)
		setDiskless(followed, false)
		wantEqual(t, "a leader after a switch", f.Takes(&f.session, led, true), false)
		wantEqual(t, "a follower after a switch", f.Takes(&f.session, followed, true), true)
		wantEqual(t, "a new connection after a switch", f.Takes(nil, followed, true), false)
	})
}

func TestUploadIsRepeatedAfterAFailureOrADelay(t *testing.T) {
	const ok, fail, hang = memstore.None, memstore.FailBefore, memstore.Hang
	for name, test := range map[string]struct {
		attempts []memstore.Fault
		took     time.Duration
		want     error
	}{
		"two failures":             {[]memstore.Fault{fail, memstore.FailAfter, ok}, 2 * retryDelay, nil},
		"a slow attempt":           {[]memstore.Fault{hang, ok}, uploadTimeout / 8, nil},
		"three failures":           {[]memstore.Fault{fail, fail, fail}, 2 * retryDelay, errUploadFailed},
		"a delay and two failures": {[]memstore.Fault{hang, fail, fail}, uploadTimeout, errUploadFailed},
		"no response":              {[]memstore.Fault{hang, hang}, uploadTimeout, errUploadFailed},
	} {
		withFixture(t, name, func(t *testing.T, f *fixture) {
			var attempts atomic.Int64
			f.failObjects(memstore.Create, func() memstore.Fault { return test.attempts[attempts.Add(1)-1] })
			r, began := f.create("a", self), time.Now()
			wantError(t, "the write", f.produce(writeTo(r, "1")), test.want)
			wantEqual(t, "the time", time.Since(began), test.took)
			wantEqual(t, "the attempts", int(attempts.Load()), len(test.attempts))
			wantEqual(t, "the log has the record", f.content(r) == "(1)", test.want == nil)
		})
	}
}

func TestOutageOfTheStoreIsReportedOnce(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		r := f.create("a", self)
		must.OK(t, f.produce(writeTo(r, "1")))
		f.logged.Want(f.t, "Cannot upload", 0)
		f.failObjects(memstore.Create, alwaysFail)
		for range 2 {
			wantError(t, "a write", f.produce(writeTo(r, "2")), errUploadFailed)
			f.logged.Want(f.t, "Cannot upload", 1)
		}
		wantEqual(t, "rejected batches", f.Status().RejectedBatches, 2)
		wantEqual(t, "the status has an error", f.Status().UploadError != "", true)
		f.uploadedAt = f.uploadedAt.Add(-5 * time.Minute)
		wantEqual(t, "an old error", f.Status().UploadError, "")
		f.logged.Want(f.t, "work again", 0)
		f.bucket.SetFaults(memstore.Faults{})
		must.OK(t, f.produce(writeTo(r, "3")))
		f.logged.Want(f.t, "work again", 1)
	})
}

func TestFailedForwardingReportsWhetherTheBatchMayHaveBeenAppended(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		r := f.create("a", other, self)
		wantError(t, "no connection", f.produce(writeTo(r, "1")), kerr.NotLeaderForPartition)
		f.serve(func(context.Context, []byte) ([]byte, error) {
			encoder := flex.Encoder(nil)
			new(reply).code(&encoder)
			return encoder.Buffer(), nil
		})
		wantError(t, "no result", f.produce(writeTo(r, "1")), kerr.RequestTimedOut)
		f.peers[appendPeer].Close()
		wantError(t, "a shutdown", f.produce(writeTo(r, "1")), kerr.NotLeaderForPartition)
	})
}

func TestForwardingEndsAfterATimeoutOrWhenTheLeaderIsFenced(t *testing.T) {
	for name, test := range map[string]struct {
		change metadata.Record
		want   time.Duration
	}{
		"alive":   {registration(3), callTimeout},
		"fenced":  {&metadata.FenceBrokerRecord{BrokerID: other, BrokerEpoch: 1}, time.Second},
		"removed": {&metadata.UnregisterBrokerRecord{BrokerID: other, BrokerEpoch: 1}, time.Second},
	} {
		withFixture(t, name, func(t *testing.T, f *fixture) {
			f.serve(func(ctx context.Context, _ []byte) ([]byte, error) {
				<-ctx.Done()
				return nil, ctx.Err()
			})
			r, began, result := f.create("a", other, self), time.Now(), make(chan error)
			go func() { result <- f.produce(writeTo(r, "1")) }()
			time.Sleep(time.Second)
			f.apply(test.change)
			wantError(t, "the write", <-result, kerr.RequestTimedOut)
			wantEqual(t, "the time", time.Since(began), test.want)
		})
	}
}

func TestLeaderAcceptsCallsOnlyInItsEpoch(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		led, followed := f.create("a", self), f.create("b", other, self)
		f.elect(led, self)
		for name, to := range map[string]target{
			"an old epoch": targetOf(led, 0), "a follower": targetOf(followed, 0), "an unknown topic": {},
		} {
			appended := f.handleAppends([]appendArgs{{target: to, batch: newBatch("1")}})
			wantError(t, name, appended[0].err, kerr.NotLeaderForPartition)
			wantError(t, name, f.handleVerifications([]verifyArgs{{target: to}})[0].err, kerr.NotLeaderForPartition)
		}
	})
}

func TestLeaderRejectsABatchThatWasDamagedOnItsWay(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		b := newBatch("1")
		b[len(b)-1]++
		args := appendArgs{target: targetOf(f.create("a", self), 0), batch: b}
		call := message{method: methodAppend, appends: []appendArgs{args}}
		encoder := flex.Encoder(nil)
		call.code(&encoder)
		must.OK(t, encoder.Err())
		_, err := f.Handle(t.Context(), encoder.Buffer())
		wantError(t, "the call", err, kerr.InvalidRequest)
	})
}

func TestTransactionalBatchNeedsTheProofOfTheCurrentLeader(t *testing.T) {
	withFixture(t, "", func(t *testing.T, f *fixture) {
		o := f.startOther()
		led, followed, leader := f.create("a", self), f.create("b", other, self), o.create("b", self)
		produce := func(r *replica.Replica, guard producerstate.Guard, epoch kafka.LeaderEpoch) error {
			w := writeTo(r, "1")
			w.Batch.SetTransactional(0, 0, 0)
			w.Proof = producerstate.VerificationResult{Guard: guard, Connection: producerstate.Connection{Number: 7}}
			w.ProofEpoch = epoch
			return f.produce(w)
		}
		v := &Verification{Replica: followed}
		f.StartVerifications(t.Context(), []*Verification{v})
		must.OK(t, v.Err)
		wantError(t, "a local proof", produce(followed, v.Guard, kafka.NoLeaderEpoch), kerr.NotLeaderForPartition)
		wantError(t, "another epoch", produce(followed, v.Guard, v.Epoch+1), kerr.NotLeaderForPartition)
		must.OK(t, produce(followed, v.Guard, v.Epoch))
		wantEqual(t, "the remote log", f.content(leader), "(1)")
		if o.calls[1].appends[0].proof.Connection.Number == 7 {
			t.Error("the leader can take the connection for one of its own")
		}

		guard := must.Get(f.opts.Replicas.StartVerification(led.TopicPartition(), v.Verification))(t)
		wantError(t, "the proof of a former leader", produce(led, guard, 5), kerr.NotLeaderForPartition)
		must.OK(t, produce(led, guard, kafka.NoLeaderEpoch))
	})
}

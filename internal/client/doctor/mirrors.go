package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"moldau.dev/moldau/internal/base/human"
	"moldau.dev/moldau/internal/client/admin"
	"moldau.dev/moldau/internal/kafka/extension/mirrortag"
	"moldau.dev/moldau/internal/kafka/extension/rpc"
)

// maxMirrorDelay limits the lag of a mirror, and the time that a topic spends in a failover or a failback.
const maxMirrorDelay = 5 * time.Minute

func checkMirrors(e *examination) {
	// A broker that does not support the call has no mirrors.
	if err := e.Mirrors.Err; err != nil && !errors.Is(err, rpc.ErrUnsupported) {
		e.omitAll(explain(err, "DESCRIBE permission on the mirrors"))
	}
	for _, m := range e.Mirrors.Value {
		for _, f := range mirrorFindings(&m, e.Now) {
			if len(f.Affected) > 0 {
				f.Summary = "The mirror " + m.Spec.Name + " " + f.Summary
				f.Command = commandFor(m.Spec.Name, "moldau mirrors describe", "moldau mirrors list")
				e.report(f)
			}
		}
	}
}

// mirrorFindings returns all possible findings for a mirror. Those that do not apply have no affected items.
func mirrorFindings(m *mirrortag.Mirror, now time.Time) []Finding {
	var halted, behind, stuck, skipped []string
	for _, t := range m.Topics {
		for _, p := range t.Partitions {
			halted = append(halted, fmt.Sprintf("%s-%d: %s", t.Name, p.Partition, p.Halt))
		}
		if t.HasSkippedRecently(now) {
			skipped = append(skipped, t.Name+": "+human.Count(t.Skipped, "offset"))
		}
		switch lag := time.Duration(t.Lag.Ms) * time.Millisecond; {
		case t.State == mirrortag.Stopped || len(t.Partitions) > 0:
		case t.State != mirrortag.Mirroring:
			if now.Sub(time.UnixMilli(t.SinceMs)) >= maxMirrorDelay {
				stuck = append(stuck, t.Name+": "+string(t.State))
			}
		case t.Lag == mirrortag.UnknownLag:
			behind = append(behind, t.Name+": "+cmp.Or(t.Error, "the lag is unknown"))
		case lag >= maxMirrorDelay:
			behind = append(behind, t.Name+": lags by "+human.Duration(lag.Round(time.Minute)))
		}
	}
	return []Finding{{
		Severity: Critical, Summary: "has halted " + human.Count(len(halted), "partition"), Affected: halted,
		Risk: "These partitions receive no records. They may hold records that the source has lost.",
		Hint: "Read the reason. Then resynchronize the topics, or fail over to keep this copy.",
	}, {
		Severity: Warning, Summary: "is behind in " + human.Count(len(behind), "topic"), Affected: behind,
		Risk: "A failover would lose the records that have not been copied.",
		Hint: "Check the source, the network and the mirror's throttle.",
	}, {
		Severity: Warning, Summary: "has an unfinished failover or failback", Affected: stuck,
		Risk: "These topics refuse producers, and do not follow the source either.",
		Hint: "Repeat the failback for frozen topics. The other states end when the replicas are available.",
	}, {
		Severity: Warning, Summary: "has missed records", Affected: skipped,
		Risk: "The source deleted these records before they were copied.",
		Hint: "Raise the retention in the source, or the mirror's throttle.",
	}, {
		Severity: Warning, Summary: "does not copy everything", Affected: admin.MirrorSyncProblems(m, now),
		Risk: "After a failover, topics or settings could be missing, and consumers could repeat records.",
		Hint: "Remove the cause that each problem names. The mirror then continues by itself.",
	}}
}

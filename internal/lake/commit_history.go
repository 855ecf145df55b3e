package lake

import (
	"context"
	"errors"
	"time"

	"moldau.dev/moldau/internal/lake/table"
)

// commitHistory prevents ingestion or maintenance from writing the same files again and again, although they cannot be
// committed. The zero value means that no commit has failed.
type commitHistory struct {
	// hasFailed is true if the latest commit was rejected, or if its result is unknown.
	hasFailed bool
	// cutback is the fraction by which the limits of a round or a merge are lowered. It is at least 0, and below 1.
	cutback float64
}

// record takes note of the result of a commit. A commit that came too late halves the limits, and each success raises
// them by a tenth.
func (h *commitHistory) record(err error) {
	const minShare = 1.0 / 256
	switch share := 1 - h.cutback; {
	case err == nil:
		h.cutback = 1 - min(share*1.1, 1)
	case errors.Is(err, table.ErrTooSlow):
		h.cutback = 1 - max(share/2, minShare)
	case !errors.Is(err, table.ErrObsolete) && !errors.Is(err, errOvertaken):
		h.hasFailed = true
	}
}

// scaled returns the part of a limit that currently applies. It is at least 1.
func scaled[T int | int64 | time.Duration](h *commitHistory, limit T) T {
	return max(T(float64(limit)*(1-h.cutback)), 1)
}

// probe makes a commit without files if the latest commit has failed. The caller must write files only if it succeeds.
// Unused files can be removed only while commits succeed, so repeating the work would otherwise fill the store.
func (h *commitHistory) probe(ctx context.Context, t *task, current *table.Table, retention time.Duration) error {
	if !h.hasFailed {
		return nil
	}
	err := t.commit(ctx, current.NewDraft(), retention, keepCheckpoint)
	h.hasFailed = err != nil
	return err
}

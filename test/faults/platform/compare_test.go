//go:build e2e

package platform

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// rows is the content of an output. It maps each key to the text of its rows. More than one row is a duplicate.
type rows map[string][]string

// expectation maps each key to the texts that its row may have. A key that is not listed must be absent.
type expectation map[string][]string

// absent is the text of a row that does not exist.
const absent = "no row"

// shownDifferences is the number of differences that a failure lists for each output.
const shownDifferences = 5

// compare returns an error with the first differences, unless the rows meet the expectation.
func compare(got rows, want expectation) error {
	keys := slices.AppendSeq(slices.Collect(maps.Keys(got)), maps.Keys(want))
	// Numbers are thus in numerical order.
	slices.SortFunc(keys, func(a, b string) int { return cmp.Or(len(a)-len(b), strings.Compare(a, b)) })
	var differences []string
	counts := map[string]int{}
	for _, key := range slices.Compact(keys) {
		have, allowed := orAbsent(got[key]), orAbsent(want[key])
		kind := "wrong"
		switch {
		case len(have) > 1:
			kind = "repeated"
		case slices.Contains(allowed, have[0]):
			continue
		case have[0] == absent:
			kind = "missing"
		case want[key] == nil:
			kind = "unexpected"
		}
		counts[kind]++
		if counts[kind] <= shownDifferences {
			differences = append(differences, fmt.Sprintf("  %s is %s: got %s, want %s",
				key, kind, strings.Join(have, " and "), strings.Join(allowed, " or ")))
		}
	}
	if differences == nil {
		return nil
	}
	return fmt.Errorf("of %d keys, %d are missing, %d wrong, %d repeated and %d unexpected:\n%s", len(want),
		counts["missing"], counts["wrong"], counts["repeated"], counts["unexpected"], strings.Join(differences, "\n"))
}

func orAbsent(texts []string) []string {
	if len(texts) == 0 {
		return []string{absent}
	}
	return texts
}

// awaitFlow waits until a new order has reached the outputs that list orders.
func (p *platform) awaitFlow() {
	p.t.Helper()
	p.awaitOrder(p.source.placeOrders(1, orderGap), p.outputs...)
}

// awaitOrder waits until those of the outputs that list orders have the given order, or a later one.
func (p *platform) awaitOrder(id string, outputs ...output) {
	p.t.Helper()
	for _, o := range outputs {
		if o.recentOrders == nil {
			continue
		}
		p.await(fmt.Sprintf("order %s in %s", id, o.name), func(ctx context.Context) error {
			got, err := o.recentOrders(ctx)
			for key := range got {
				if cmp.Or(len(key)-len(id), strings.Compare(key, id)) >= 0 {
					return nil
				}
			}
			return cmp.Or(err, fmt.Errorf("its newest rows are %d earlier orders", len(got)))
		})
	}
}

// check stops the load, waits until the outputs and the statuses are right, and reports those that stay wrong.
func (p *platform) check() {
	p.logf("checking")
	p.source.stopLoad()
	// These orders close all earlier windows, and are the last records of each partition. An output that is equal to
	// the batch result has processed them, so no duplicate can follow.
	p.source.skipToEndOf(time.Hour)
	p.awaitOrder(p.source.placeFullRound(), p.capturedOrders())
	b := p.readBatch()

	var outputs []status
	for _, o := range p.outputs {
		outputs = append(outputs, o.comparison(b))
	}
	// The statuses come last, so that they cover the processing of all records.
	for _, pending := range [][]status{outputs, p.statuses} {
		if err := p.poll(func(context.Context) (err error) {
			pending, err = p.failing(pending)
			return err
		}); err != nil {
			p.t.Error(err)
		}
	}
	p.logf("checked %d outputs and %d statuses for %d orders, of which restores have lost %d", len(p.outputs),
		len(p.statuses), len(b.history["orders"]), len(b.history["orders"])-len(b.orders()))
}

// comparison returns a check of the output against the batch result.
func (o output) comparison(b *batch) status {
	want := o.want(b)
	return status{"the output " + o.name, func(ctx context.Context) error {
		got, err := o.read(ctx)
		return cmp.Or(err, compare(got, want))
	}}
}

// failing runs each check once, and returns those that have failed with their errors.
func (p *platform) failing(checks []status) (failed []status, _ error) {
	var errs []error
	for _, s := range checks {
		if err := p.attempt(s.check); err != nil {
			failed, errs = append(failed, s), append(errs, fmt.Errorf("%s: %w", s.name, err))
		}
	}
	return failed, errors.Join(errs...)
}

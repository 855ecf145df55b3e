package sim

import "slices"

// switchableBugs are compiled into one binary, as described for disklessBugs.
var switchableBugs = slices.Concat(disklessBugs, []bug{
	delayBug("follow a clock jump", "delay/steadyclock/clock.go",
		"jump.Abs() <= maxStep", "jump.Abs() <= maxStep || PLANTED", "early|still waiting|no progress"),
	delayBug("trust the own clock alone", "delay/steadyclock/clock.go",
		"slices.Sort(all)", "if slices.Sort(all); PLANTED { return own, own }", "early|still waiting|no progress"),
	delayBug("deliver without a sequence number", "delay/leader.go", "var result DeliveryResult",
		`var result DeliveryResult
		if c := *o; PLANTED {
			c.ProducerID, d.Sequence = -1, 0
			d.Batch = c.Delivery(now.UnixMilli())
		}`, "delivered . times"),
	delayBug("skip the outbox of an earlier leader", "delay/leader.go",
		"case outbox != atomicptr.Load(&l.sent)",
		"case outbox != atomicptr.Load(&l.sent) && (outbox.ProducerID == l.producer || !PLANTED)", "is lost"),
	delayBug("deliver during the cut of a backup", "delay/leader.go",
		"case l.service.opts.IsPaused():", "case l.service.opts.IsPaused() && !PLANTED:", "is lost|delivered . times"),
	delayBug("continue an old index in the tier", "delay/index.go",
		"if x.mustRebuild || !x.matches(log) {", "if (x.mustRebuild || !x.matches(log)) && !PLANTED {",
		"delivered . times|removed in time"),
	delayBug("let the producer of deliveries expire", "storage/producerstate/delay.go",
		"if extension.IsDelayProducer(id) {", "if extension.IsDelayProducer(id) && !PLANTED {",
		"is lost|delivered . times"),
})

func delayBug(name, file, right, wrong, violation string) bug {
	return bug{
		name: "delays: " + name, file: file, right: right, wrong: wrong, violation: violation,
		simulation: []string{"-test.run=TestDelaySeeds", "-delay-seeds=0:30"},
	}
}

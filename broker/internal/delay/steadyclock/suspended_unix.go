//go:build linux || darwin

package steadyclock

import (
	"time"

	"golang.org/x/sys/unix"
)

// suspended returns the total time for which the machine has been suspended, or slightly less.
func suspended() time.Duration {
	var total, awake unix.Timespec
	if unix.ClockGettime(totalClock, &total) != nil || unix.ClockGettime(awakeClock, &awake) != nil {
		return 0
	}
	return time.Duration(total.Nano() - awake.Nano())
}

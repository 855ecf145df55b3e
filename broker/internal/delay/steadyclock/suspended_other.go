//go:build !linux && !darwin

package steadyclock

import "time"

func suspended() time.Duration { return 0 }

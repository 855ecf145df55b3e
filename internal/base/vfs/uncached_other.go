//go:build !linux && !darwin

package vfs

import "errors"

func bypassCache(uintptr, bool) error { return errors.ErrUnsupported }

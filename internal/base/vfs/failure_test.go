package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"testing"
)

func TestClassifyDistinguishesTransientAndPermanentErrors(t *testing.T) {
	for name, test := range map[string]struct {
		err  error
		want Failure
	}{
		"process out of descriptors": {&fs.PathError{Op: "open", Err: syscall.EMFILE}, TryAgain},
		"system out of descriptors":  {fmt.Errorf("open: %w", syscall.ENFILE), TryAgain},
		"disk full":                  {&fs.PathError{Op: "write", Err: syscall.ENOSPC}, Full},
		"over quota":                 {syscall.EDQUOT, Full},
		"disk broken":                {syscall.EIO, Failed},
		"sync on a full disk":        {fmt.Errorf("sync: %w", &fs.PathError{Op: "sync", Err: syscall.ENOSPC}), Failed},
		"permanent and transient":    {errors.Join(syscall.EIO, syscall.ENOSPC), Failed},
		"transient and permanent":    {errors.Join(syscall.ENOSPC, syscall.EIO), Failed},
		"anything else":              {errors.New("x"), Failed},
	} {
		if got := Classify(test.err); got != test.want {
			t.Errorf("%s: %d, want %d", name, got, test.want)
		}
	}
	if IsTransient(nil) || !IsTransient(syscall.EMFILE) || IsTransient(syscall.EIO) {
		t.Error("IsTransient must be true for EMFILE, and false for nil and EIO")
	}
}

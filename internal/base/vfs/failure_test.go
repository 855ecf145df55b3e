package vfs

import (
	"errors"
	"fmt"
	"io/fs"
	"syscall"
	"testing"
)

func TestClassify(t *testing.T) {
	for name, test := range map[string]struct {
		err  error
		want Failure
	}{
		"no descriptors":        {&fs.PathError{Op: "open", Err: syscall.EMFILE}, TryAgain},
		"none in the system":    {fmt.Errorf("open: %w", syscall.ENFILE), TryAgain},
		"disk full":             {&fs.PathError{Op: "write", Err: syscall.ENOSPC}, Full},
		"over quota":            {syscall.EDQUOT, Full},
		"disk broken":           {syscall.EIO, Failed},
		"sync on a full disk":   {fmt.Errorf("sync: %w", &fs.PathError{Op: "sync", Err: syscall.ENOSPC}), Failed},
		"both heal and do not":  {errors.Join(syscall.EIO, syscall.ENOSPC), Failed},
		"both, in either order": {errors.Join(syscall.ENOSPC, syscall.EIO), Failed},
		"anything else":         {errors.New("x"), Failed},
	} {
		if got := Classify(test.err); got != test.want {
			t.Errorf("%s: %d, want %d", name, got, test.want)
		}
	}
	if Heals(nil) || !Heals(syscall.EMFILE) || Heals(syscall.EIO) {
		t.Error("Heals")
	}
}

package background

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestReaderOutlastsAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Reader[string]
		want := func(content string, delay time.Duration, want string, within time.Duration) {
			t.Helper()
			began := time.Now()
			got, err := r.Read("password", func() (string, error) {
				if time.Sleep(delay); content == "" {
					return "", fs.ErrNotExist
				}
				return content, nil
			})
			if got != want || (err != nil) != (want == "") || time.Since(began) > within {
				t.Errorf("got %q, %v after %v; want %q within %v", got, err, time.Since(began), want, within)
			}
		}
		want("first", time.Second, "first", time.Second)
		want("changed", 0, "changed", 0)
		want("hung", time.Hour, "changed", readTimeout)
		want("not even tried", 0, "changed", readTimeout)
		time.Sleep(time.Hour)
		want("", 0, "", 0)
		want("hung after an error", time.Minute, "hung", readTimeout)
		time.Sleep(time.Minute)
		want("created", 0, "created", 0)
		want("overtaken", time.Minute, "created", readTimeout)
		r.Set("password", "written")
		time.Sleep(time.Minute)
		want("slow", time.Second, "written", readTimeout)
		time.Sleep(time.Second)
	})
}

func TestReaderBridgesOnlyFaultsOfTheDisk(t *testing.T) {
	for _, c := range []struct {
		err       error
		isBridged bool
	}{
		{&fs.PathError{Op: "read", Err: syscall.EIO}, true},
		{fmt.Errorf("load the key: %w", &fs.PathError{Op: "open", Err: syscall.ESTALE}), true},
		{&fs.PathError{Op: "open", Err: fs.ErrNotExist}, false},
		{&fs.PathError{Op: "open", Err: fs.ErrPermission}, false},
		{errors.New("the first line is empty"), false},
	} {
		synctest.Test(t, func(t *testing.T) {
			var r Reader[string]
			fail := func() (string, error) { return "", c.err }
			if _, err := r.Read("password", fail); !errors.Is(err, c.err) {
				t.Errorf("the first read returned %v; want %v", err, c.err)
			}
			r.Set("password", "last")
			if got, err := r.Read("password", fail); (got == "last") != c.isBridged || (err == nil) != c.isBridged {
				t.Errorf("after %v: got %q, %v; want the last value: %v", c.err, got, err, c.isBridged)
			}
		})
	}
}

func TestFirstReadEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Reader[string]
		var reads atomic.Int32
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			_, err := r.ReadContext(ctx, "password", func() (string, error) {
				reads.Add(1)
				time.Sleep(time.Hour)
				return "late", nil
			})
			if cancel(); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("got %v; want the context's error", err)
			}
		}
		if time.Sleep(time.Hour); reads.Load() != 1 {
			t.Errorf("%d reads waited for the disk; want 1", reads.Load())
		}
	})
}

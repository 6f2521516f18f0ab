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
		want("created", time.Second, "created", time.Second)
		want("", time.Second, "created", readTimeout)
		time.Sleep(time.Second)
		want("", time.Second, "", time.Second)
		want("created", 0, "created", 0)
		want("overtaken", time.Minute, "created", readTimeout)
		r.Set("password", "written")
		time.Sleep(time.Minute)
		want("slow", time.Second, "written", readTimeout)
		time.Sleep(time.Second)
	})
}

func TestReaderKeepsAValueOnlyThroughFaultsOfTheDisk(t *testing.T) {
	for _, c := range []struct {
		err  error
		want string
	}{
		{&fs.PathError{Op: "read", Err: syscall.EIO}, "last"},
		{fmt.Errorf("load the key: %w", &fs.PathError{Op: "open", Err: syscall.ESTALE}), "last"},
		{&fs.PathError{Op: "open", Err: syscall.ENOENT}, ""},
		{&fs.PathError{Op: "read", Err: syscall.EISDIR}, ""},
		{errors.New("the first line is empty"), ""},
	} {
		synctest.Test(t, func(t *testing.T) {
			var r Reader[string]
			r.Set("password", "last")
			read := func(delay time.Duration, wantErr error, wantWait time.Duration) {
				t.Helper()
				began := time.Now()
				got, err := r.Read("password", func() (string, error) { time.Sleep(delay); return "", c.err })
				if waited := time.Since(began); got != c.want || !errors.Is(err, wantErr) || waited != wantWait {
					t.Errorf("%v: got %q, %v after %v; want %q, %v after %v", c.err, got, err, waited, c.want, wantErr,
						wantWait)
				}
			}
			read(0, c.err, 0)
			if c.want == "" {
				read(time.Hour, context.DeadlineExceeded, firstReadTimeout)
			} else {
				read(time.Hour, c.err, readTimeout)
			}
			time.Sleep(time.Hour)
		})
	}
}

func TestFirstReadThatTimedOutServesTheNextCaller(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r Reader[string]
		slow := func() (string, error) { time.Sleep(time.Minute); return "late", nil }
		if got, err := r.Read("password", slow); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %q, %v; want a timeout", got, err)
		}
		time.Sleep(time.Minute)
		if got, err := r.Read("password", slow); got != "late" || err != nil {
			t.Errorf("got %q, %v; want the result of the first read", got, err)
		}
		time.Sleep(time.Minute)
	})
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

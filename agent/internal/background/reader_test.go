package background

import (
	"io/fs"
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
		want("overtaken", time.Minute, "created", readTimeout)
		r.Set("password", "written")
		time.Sleep(time.Minute)
		want("slow", time.Second, "written", readTimeout)
		time.Sleep(time.Second)
	})
}

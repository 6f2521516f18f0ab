package cli

import (
	"context"
	"io"
	"net/http"
	"net/http/cookiejar"
	"regexp"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/credentials/insecure"

	"github.com/witnessd/witnessd/test/fake/nodetest"
)

// TestConsole checks over a real socket that only the printed URL grants access.
func TestConsole(t *testing.T) {
	w := nodetest.New(t, "w1:7401")
	w.Keeps(nodetest.Pair("sales"))
	out, stderr := &syncBuffer{}, &syncBuffer{}
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	ended := make(chan int, 1)
	go func() {
		ended <- execute(ctx, environment{
			credentials: insecure.NewCredentials(), in: strings.NewReader(""), out: out, err: stderr, dial: w.Dial,
			getenv: func(string) string { return "" }, by: "ann@desk", zone: time.UTC,
			size: func() (int, int) { return 100, 24 }, ignoreBrokenPipe: func() func() { return func() {} },
		}, []string{"console", "--endpoint", "w1:7401"})
	}()
	var address string
	for start := time.Now(); address == ""; time.Sleep(time.Millisecond) {
		address = regexp.MustCompile(`http://127\.0\.0\.1:\S+`).FindString(out.String())
		if time.Since(start) > 10*time.Second {
			t.Fatalf("no address was printed: %s", stderr)
		}
	}
	jar, err := cookiejar.New(nil)
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		name, address string
		client        http.Client
		status        int
		text          string
	}{
		{"with the key", address, http.Client{Jar: jar}, http.StatusOK, "Nothing is down"},
		{"without", address[:strings.Index(address, "/enter")], http.Client{}, http.StatusForbidden, "access key required"},
	} {
		r, err := tt.client.Get(tt.address)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		page, err := io.ReadAll(r.Body)
		if err != nil || r.StatusCode != tt.status || !strings.Contains(string(page), tt.text) {
			t.Errorf("%s: status %d (%v)\n%s", tt.name, r.StatusCode, err, page)
		}
	}
	interrupt()
	if code := <-ended; code != exitDone {
		t.Errorf("exit code %d\n%s", code, stderr)
	}
}

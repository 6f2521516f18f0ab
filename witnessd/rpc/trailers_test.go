package rpc

import (
	"net/url"
	"strings"
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/witnessd/witnessd/witnessd/pair"
)

func TestRefusalTrailers(t *testing.T) {
	for _, remedy := range []string{"wait", "a+b is 100%25", " prüfe 销售\n\x00\x7f "} {
		trailers := refusalTrailers(newBackend("n2").Refuse(&pair.Refusal{Reason: pair.ReasonExposed, Do: remedy}, ""))
		sent := strings.Join(trailers.Get(remedyTrailer), ",")
		if got, err := url.PathUnescape(sent); err != nil || got != remedy {
			t.Errorf("%q was read as %q, %v", remedy, got, err)
		}
		if sent != strings.TrimSpace(sent) || strings.ContainsFunc(sent, func(c rune) bool { return c < ' ' || c > '~' }) {
			t.Errorf("%q is not a valid trailer", sent)
		}
	}
	if got := refusalTrailers(status.Error(codes.Unavailable, "connection reset")); len(got) > 0 {
		t.Errorf("an error that is no refusal has the trailers %v", got)
	}
}

package webhook

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"
)

const (
	// initialRetryDelay doubles with each failure, up to maxRetryDelay.
	initialRetryDelay = time.Second
	maxRetryDelay     = time.Minute
	// refusedDelay applies to a response that a retry is unlikely to change, and goneDelay to 410 Gone. Both are
	// still retried, because receivers get fixed and no event may be dropped silently.
	refusedDelay = 5 * time.Minute
	goneDelay    = time.Hour
	// maxRetryAfterDelay caps a receiver's Retry-After header.
	maxRetryAfterDelay = 10 * time.Minute
	// Limits on how much of a response body is read and logged.
	maxResponseBytes = 4096
	maxLoggedBytes   = 200
)

// failure describes a failed delivery attempt.
type failure struct {
	status     int // HTTP status; 0 if there was no response
	retryAfter time.Duration
	why        string
}

func (f *failure) Error() string { return f.why }

// isPermanent reports whether the receiver rejected the message, as opposed to failing temporarily.
func (f *failure) isPermanent() bool {
	switch f.status {
	case 0, http.StatusRequestTimeout, http.StatusTooEarly, http.StatusTooManyRequests:
		return false
	default:
		return f.status < 500
	}
}

// retryDelay returns the backoff after a number of consecutive failures. Jitter spreads out webhooks that share a
// receiver.
func (f *failure) retryDelay(failures int) time.Duration {
	d := max(f.retryAfter, min(initialRetryDelay<<min(failures-1, 10), maxRetryDelay))
	switch {
	case f.status == http.StatusGone:
		d = goneDelay
	case f.isPermanent():
		d = max(d, refusedDelay)
	}
	return time.Duration(float64(d) * (0.8 + 0.4*rand.Float64()))
}

// postMessage makes one delivery attempt, and returns nil on success.
func (s *Sender) postMessage(ctx context.Context, h Hook, m message) *failure {
	req, err := s.newRequest(ctx, h, m)
	if err != nil {
		return &failure{why: err.Error()}
	}
	ctx, cancel := context.WithTimeout(ctx, h.Timeout)
	defer cancel()
	client := http.Client{
		Transport:     s.transport,
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	answer, err := client.Do(req.WithContext(ctx))
	if err != nil {
		if errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return &failure{why: fmt.Sprintf("no response within %v", h.Timeout)}
		}
		if wrapped, ok := errors.AsType[*url.Error](err); ok {
			err = wrapped.Err // drop the URL, which may contain a password
		}
		return &failure{why: err.Error()}
	}
	defer answer.Body.Close()
	content, _ := io.ReadAll(io.LimitReader(answer.Body, maxResponseBytes)) // only the status matters
	if answer.StatusCode >= 200 && answer.StatusCode < 300 {
		return nil
	}
	f := &failure{status: answer.StatusCode, retryAfter: parseRetryAfter(answer.Header), why: "answered " + answer.Status}
	if text := strings.Join(strings.Fields(string(content)), " "); text != "" {
		f.why += ": " + strings.ToValidUTF8(text[:min(len(text), maxLoggedBytes)], "")
	}
	return f
}

// newRequest builds and signs the HTTP request for one attempt.
func (s *Sender) newRequest(ctx context.Context, h Hook, m message) (*http.Request, error) {
	keys, err := ReadKeys(h.SecretFile)
	if err != nil {
		return nil, err
	}
	now := s.now().Unix()
	signature, err := sign(keys, m.id, now, m.body)
	if err != nil {
		return nil, err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, h.URL, bytes.NewReader(m.body))
	if err != nil {
		return nil, errors.New("url is not valid")
	}
	req.Header.Set("Content-Type", "application/json")
	req.Header.Set("User-Agent", "witnessd")
	req.Header.Set("webhook-id", m.id)
	req.Header.Set("webhook-timestamp", strconv.FormatInt(now, 10))
	req.Header.Set("webhook-signature", signature)
	return req, nil
}

// parseRetryAfter returns the delay in a Retry-After header, or 0.
func parseRetryAfter(h http.Header) time.Duration {
	seconds, err := strconv.ParseUint(h.Get("Retry-After"), 10, 32)
	if err != nil {
		return 0
	}
	return min(time.Duration(seconds)*time.Second, maxRetryAfterDelay)
}

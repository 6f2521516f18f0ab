package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"regexp"
	"time"

	"github.com/witnessd/witnessd/internal/identity"
)

// Surroundings is what the node or agent of one machine depends on besides the network: name servers, a reader of its
// log, a disk, a clock and certificate files. Every fault outlasts a restart and a power cut.
type Surroundings struct {
	who   identity.Identity
	fleet *Fleet
	space *namespace
	http  string
	clock *steppedClock
	log   *logPipe
	syncs syncDelay
}

// Surroundings returns those of a node or host, or nil without [Options.Surroundings].
func (f *Fleet) Surroundings(machine string) *Surroundings {
	if h := f.Host(machine); h != nil {
		return h.around
	}
	for _, n := range f.Nodes {
		if n.ID == machine {
			return n.around
		}
	}
	return nil
}

// newSurroundings returns nil unless the options ask for them.
func (f *Fleet) newSurroundings(kind identity.Kind, name string, space *namespace, http string, clock *steppedClock) (
	*Surroundings, error,
) {
	if !f.opts.Surroundings {
		return nil, nil
	}
	log, err := newLogPipe(filepath.Join(f.dir, name+".pipe"), filepath.Join(f.dir, name, "log"))
	if err != nil {
		return nil, fmt.Errorf("create the log of %s: %w", name, err)
	}
	f.names.addRecord(name, space.address)
	return &Surroundings{
		who: identity.Identity{Kind: kind, Name: name}, fleet: f, space: space, http: http, clock: clock, log: log,
	}, nil
}

// surround returns the program as it runs in the surroundings, if there are any.
func (s *Surroundings) surround(p program) program {
	if s != nil {
		p.before = append(withOwnFile(s.fleet.names.config, "/etc/resolv.conf"), p.before...)
		p.pipe, p.syncs = s.log, &s.syncs
	}
	return p
}

func (s *Surroundings) close() {
	if s != nil {
		s.log.close()
	}
}

// StepClock is [Host.StepClock] or [Node.StepClock], and confirms the step by the Date of the program's HTTP responses.
func (s *Surroundings) StepClock(ctx context.Context, d time.Duration) error {
	if err := s.clock.addOffset(d); err != nil {
		return err
	}
	asked := time.Now()
	header, _, err := s.readMetrics(ctx)
	if err != nil {
		return err
	}
	date, err := http.ParseTime(header.Get("Date"))
	if offset := date.Sub(asked); err != nil || (offset-s.clock.readOffset()).Abs() > time.Minute {
		return errors.Join(fmt.Errorf("the clock of %s is off by %v, want %v", s.who.Name, offset, s.clock.readOffset()), err)
	}
	return nil
}

// ResetClock undoes all steps.
func (s *Surroundings) ResetClock() error { return s.clock.addOffset(-s.clock.readOffset()) }

var certificateMetric = regexp.MustCompile(`(?m)^\w+_(certificate_trouble|(certificate|ca)_expires_seconds)\b.*`)

// DescribeCertificate returns a text that changes when the program loads or refuses new certificate files.
func (s *Surroundings) DescribeCertificate(ctx context.Context) (string, error) {
	_, text, err := s.readMetrics(ctx)
	return fmt.Sprint(certificateMetric.FindAllString(text, -1)), err
}

func (s *Surroundings) readMetrics(ctx context.Context) (http.Header, string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.http+"/metrics", nil)
	if err != nil {
		return nil, "", err
	}
	client := http.Client{
		Timeout: readTimeout, Transport: &http.Transport{DialContext: s.fleet.outside.dial, DisableKeepAlives: true},
	}
	response, err := client.Do(request)
	if err != nil {
		return nil, "", fmt.Errorf("read the metrics of %s: %w", s.who.Name, err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	return response.Header, string(text), err
}

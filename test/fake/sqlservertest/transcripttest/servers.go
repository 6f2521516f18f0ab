package transcripttest

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/witnessd/witnessd/agent/engine/sqlserver"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/transcript"
	"github.com/witnessd/witnessd/agent/engine/sqlserver/tsql"
	"github.com/witnessd/witnessd/test/fake/sqlservertest"
	"github.com/witnessd/witnessd/test/testenv"
)

// password stands for every secret of a transcript, so it is every login's.
const password = "Replay-passw0rd"

// servers are the fakes that stand for a transcript's instances.
type servers struct {
	byAddress map[string]*server
	// endpoints maps recorded endpoints, in lower case, to the loopback. nowhere, where nothing listens, takes the place
	// of any other, so that a transcript from elsewhere cannot make a fake connect to another host.
	endpoints    map[string]string
	nowhere      string
	endpointURL  *regexp.Regexp
	listenerPort *regexp.Regexp
}

type server struct {
	*sqlservertest.Instance
	endpoint string // host:port
	cfg      sqlserver.Config

	mu   sync.Mutex
	idle map[string][]*sqlserver.Client // by login
	// recorders has each client's own recorder, which yields the fake's answers in the form of a transcript.
	recorders map[*sqlserver.Client]*transcript.Recorder
}

func startServers(ctx context.Context, t transcript.Transcript, base sqlservertest.Options) (*servers, error) {
	switches, err := json.Marshal(t.Behavior)
	if err == nil {
		decoder := json.NewDecoder(bytes.NewReader(switches))
		decoder.DisallowUnknownFields()
		err = decoder.Decode(&base.Behavior)
	}
	if err != nil {
		return nil, fmt.Errorf("set the fake's switches: %w", err)
	}
	passwordFile := filepath.Join(base.Dir, "password")
	base.BackupDir = filepath.Join(base.Dir, "backups")
	nowhere, err := testenv.FreeAddress()
	err = errors.Join(err, os.Mkdir(base.BackupDir, 0o700), os.WriteFile(passwordFile, []byte(password), 0o600))
	if err != nil {
		return nil, err
	}
	all := &servers{
		byAddress: map[string]*server{}, endpoints: map[string]string{}, nowhere: "TCP://" + nowhere,
		endpointURL: regexp.MustCompile(`(?i)TCP://[^']*`), listenerPort: regexp.MustCompile(`(?i)LISTENER_PORT\s*=\s*\d+`),
	}
	for n, recorded := range t.Instances {
		o := base
		o.Dir = filepath.Join(base.Dir, strconv.Itoa(n))
		s, err := startServer(ctx, recorded, o)
		if err != nil {
			all.close()
			return nil, fmt.Errorf("start a fake for %s: %w", recorded.Name, err)
		}
		s.cfg.PasswordFile = passwordFile
		all.byAddress[recorded.Address] = s
		all.endpoints[strings.ToLower(recorded.Endpoint)] = "TCP://" + s.endpoint
	}
	return all, nil
}

func startServer(ctx context.Context, recorded transcript.Instance, o sqlservertest.Options) (*server, error) {
	endpoint, err := testenv.FreeAddress()
	if err != nil {
		return nil, err
	}
	s := &server{
		endpoint: endpoint, cfg: sqlserver.Default(),
		idle: map[string][]*sqlserver.Client{}, recorders: map[*sqlserver.Client]*transcript.Recorder{},
	}
	s.cfg.User = cmp.Or(recorded.Login, "sa")
	o.Name, o.Version, o.Platform, o.NoHADR = recorded.Name, recorded.ProductVersion, recorded.Platform, !recorded.HADR
	o.Login, o.Endpoint, o.EndpointRole = s.cfg.User+":"+password, endpoint, recorded.EndpointRole
	if recorded.EndpointRole == "" {
		o.Endpoint = sqlservertest.NoEndpoint
	}
	// The order matters: "Standard Developer Edition" has the limits of Standard.
	for _, edition := range []string{"Enterprise", "Developer", "Standard", "Web", "Express"} {
		if strings.Contains(recorded.Edition, edition) {
			o.Edition = edition
		}
	}
	if s.Instance, err = sqlservertest.Open(context.WithoutCancel(ctx), o); err != nil {
		return nil, err
	}
	s.cfg.Listen = s.Address()
	return s, nil
}

func (all *servers) close() {
	for _, s := range all.byAddress {
		s.Crash()
		s.disconnect()
	}
}

// translateAddresses replaces every endpoint address in a text.
func (all *servers) translateAddresses(text string) string {
	return all.endpointURL.ReplaceAllStringFunc(text, func(recorded string) string {
		return cmp.Or(all.endpoints[strings.ToLower(recorded)], all.nowhere)
	})
}

// translateStatement returns a recorded text as it is sent to a fake.
func (all *servers) translateStatement(s *server, text string) string {
	_, port, _ := strings.Cut(s.endpoint, ":")
	text = all.listenerPort.ReplaceAllString(all.translateAddresses(text), "LISTENER_PORT = "+port)
	return strings.ReplaceAll(text, tsql.Hidden, tsql.Literal(password))
}

func (all *servers) applyEvent(ctx context.Context, s *server, event transcript.Event) error {
	switch event {
	case transcript.EventKill:
		s.Crash()
	case transcript.EventStart:
		return s.ensureRunning(ctx)
	case transcript.EventCut, transcript.EventHeal:
		cut := event == transcript.EventCut
		for _, other := range all.byAddress {
			if other != s {
				s.Knobs().Cut(other.endpoint, cut, cut)
			}
		}
	default:
		return fmt.Errorf("the transcript has the unknown event %q", event)
	}
	return nil
}

func (s *server) ensureRunning(ctx context.Context) error {
	select {
	case <-s.Ended():
		s.disconnect()
		return s.Again(ctx)
	default:
		return nil
	}
}

// disconnect closes the idle connections, which do not outlive the instance.
func (s *server) disconnect() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, clients := range s.idle {
		for _, client := range clients {
			delete(s.recorders, client)
			client.Close() //nolint:errcheck // the server is gone
		}
	}
	clear(s.idle)
}

// send sends a statement with the agent's own client, and returns the answer as a transcript would have it.
func (s *server) send(ctx context.Context, login, text string, params []string) transcript.Entry {
	s.mu.Lock()
	if len(s.idle[login]) == 0 {
		cfg := s.cfg
		cfg.User, cfg.Recorder = cmp.Or(login, cfg.User), transcript.NewRecorder()
		client := sqlserver.NewClient(cfg, cfg.Listen)
		s.idle[login], s.recorders[client] = []*sqlserver.Client{client}, cfg.Recorder
	}
	client := s.idle[login][0]
	s.idle[login] = s.idle[login][1:]
	recorder := s.recorders[client]
	s.mu.Unlock()
	defer func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.idle[login] = append(s.idle[login], client)
	}()
	args := make([]any, len(params))
	for n, param := range params {
		args[n] = param
	}
	client.Admin(ctx, tsql.Statement{Text: text}, args...) //nolint:errcheck // the recorder has the error
	return recorder.Take()[0]
}

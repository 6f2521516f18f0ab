//go:build linux

package mariadb

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"math/big"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/witnessd/witnessd/agent/dial"
	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/internal/process"
)

// mariadb-backup reads the data directory, so it runs on the primary's host, and the copy is needed on the mirror's.
// The two engines know each other only by their databases. So the mirror's asks with a statement at the primary that
// does nothing but wait, and the primary's finds it in the list of processes. The copy then comes to the port at which
// the mirror's own server will listen: no other has to be open between the hosts.
//
// The request names a certificate that is made for this copy alone and holds a secret, so what is sent can be read by
// nobody else, and nobody else can send. Who may ask is who has the pair's account.

// request is what a mirror asks for.
type request struct {
	Address     string `json:"address"` // where it waits for the copy
	Certificate string `json:"certificate"`
	Secret      string `json:"secret"`
	Rate        int64  `json:"rate,omitempty"` // bytes in a second; 0: no limit
}

// requestMark begins the comment that holds a request.
const requestMark = "witness clone "

// offer is the first thing that comes.
type offer struct {
	Secret string `json:"secret"`
	Size   int64  `json:"size"` // about, in bytes
}

const (
	// offerPatience is how long the primary's engine may take to begin.
	offerPatience = 30 * time.Second
	// mostFrame is the longest piece of a copy.
	mostFrame = 1 << 20
)

// borrow asks the primary's engine for a copy and writes it to dir.
func (f *following) borrow(ctx context.Context, dir string) error {
	certificate, fingerprint, err := newCertificate()
	if err != nil {
		return err
	}
	var listening net.ListenConfig
	listener, err := listening.Listen(ctx, "tcp", f.cfg.Listen)
	if err != nil {
		return fmt.Errorf("wait for the copy: %w", err)
	}
	defer listener.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer context.AfterFunc(ctx, func() { _ = listener.Close() })()
	rate, _ := parseRate(f.cfg.Rejoin.CloneRate) // Validate has read it before.
	wanted := request{Address: f.cfg.Advertise, Certificate: fingerprint, Secret: rand.Text(), Rate: rate}
	asking, err := f.meet(ctx, f.peer)
	if err != nil {
		return err
	}
	defer asking.close()
	text, err := json.Marshal(wanted)
	if err != nil {
		return err
	}
	go func() {
		const day = "86400"
		_, err := asking.query(ctx, "select /* "+requestMark+string(text)+" */ sleep("+day+")")
		cancel(fmt.Errorf("the connection to the primary ended: %w", errors.Join(err, errors.New("it waits no longer"))))
	}()
	patience := time.AfterFunc(offerPatience, func() {
		cancel(fmt.Errorf("the agent of %s has not begun to send; see its log", f.peer.Host))
	})
	defer patience.Stop()
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS13}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return fmt.Errorf("wait for the copy: %w", errors.Join(context.Cause(ctx), err))
		}
		secure := tls.Server(conn, config)
		begun, err := hear(ctx, secure, wanted.Secret)
		if err != nil { // A client that looks for the database.
			_ = conn.Close()
			continue
		}
		patience.Stop()
		defer secure.Close()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		return f.unpack(ctx, secure, begun.Size, dir)
	}
}

// hear reads who calls.
func hear(ctx context.Context, conn *tls.Conn, secret string) (offer, error) {
	const patience = 2 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = conn.NetConn().Close() })
	defer stop()
	if err := conn.HandshakeContext(ctx); err != nil {
		return offer{}, err
	}
	text, err := readFrame(conn, nil)
	var begun offer
	if err == nil {
		err = json.Unmarshal(text, &begun)
	}
	if err == nil && begun.Secret != secret {
		err = errors.New("it does not know the secret")
	}
	return begun, err
}

// unpack writes a copy to dir, as it comes.
func (f *following) unpack(ctx context.Context, conn io.Reader, size int64, dir string) error {
	cmd, err := f.tool(ctx, unpackProgram, "-x", "-C", dir)
	if err != nil {
		return err
	}
	defer bound(cmd)()
	var said strings.Builder
	cmd.Stderr = &said
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	var meter engine.Meter
	var done int64
	var told time.Time
	buffer := make([]byte, mostFrame)
	for {
		piece, errRead := readFrame(conn, buffer)
		if errRead == nil && len(piece) == 0 {
			break
		}
		if errRead == nil {
			_, errRead = in.Write(piece)
		}
		if errRead != nil {
			err = errRead
			break
		}
		done += int64(len(piece))
		if at := now(); at.Sub(told) >= tellEvery {
			told = at
			f.tell(meter.Measure(engine.Progress{Step: "clone", Done: done, Total: max(size, done)}, at))
		}
	}
	if err == nil {
		// The end of the stream tells whether it is whole.
		var text []byte
		if text, err = readFrame(conn, buffer); err == nil && len(text) > 0 {
			err = errors.New(string(text))
		}
	}
	err = errors.Join(err, in.Close(), cmd.Wait())
	if err != nil && said.Len() > 0 {
		err = fmt.Errorf("%w: %s", err, lastLines(said.String()))
	}
	return err
}

// tellEvery is how often progress is told.
const tellEvery = time.Second

// writeFrame sends a piece with its length before it.
func writeFrame(w io.Writer, piece []byte) error {
	var head [4]byte
	binary.BigEndian.PutUint32(head[:], uint32(len(piece)))
	if _, err := w.Write(head[:]); err != nil {
		return err
	}
	_, err := w.Write(piece)
	return err
}

func readFrame(r io.Reader, buffer []byte) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, fmt.Errorf("receive the copy: %w", err)
	}
	length := int(binary.BigEndian.Uint32(head[:]))
	if length > mostFrame {
		return nil, errors.New("receive the copy: a piece is too long")
	}
	if buffer == nil {
		buffer = make([]byte, length)
	}
	if _, err := io.ReadFull(r, buffer[:length]); err != nil {
		return nil, fmt.Errorf("receive the copy: %w", err)
	}
	return buffer[:length], nil
}

// newCertificate is one for a single copy, with its fingerprint.
func newCertificate() (tls.Certificate, string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, "", err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: now().AddDate(1, 0, 0)}
	text, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, "", err
	}
	sum := sha256.Sum256(text)
	return tls.Certificate{Certificate: [][]byte{text}, PrivateKey: key}, hex.EncodeToString(sum[:]), nil
}

// lending is what this host's primary sends to a new mirror.
type lending struct {
	mu       sync.Mutex
	underway bool
	seen     map[string]bool // the secrets of requests: the server shows one for a while after it was met
}

// begin says whether a request is new, and nothing is sent yet.
func (l *lending) begin(secret string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.underway || l.seen[secret] {
		return false
	}
	if l.seen == nil {
		l.seen = map[string]bool{}
	}
	l.underway, l.seen[secret] = true, true
	return true
}

func (l *lending) end() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.underway = false
}

// lendOnRequest sends a copy to a mirror that asks for one. It does not wait for that.
func (e *Engine) lendOnRequest(ctx context.Context, r *process.Run) error {
	all, err := e.looking.query(ctx, "show full processlist")
	for _, found := range all {
		if wanted, ok := requestIn(found["info"]); ok && found["user"] == e.cfg.ReplicationUser &&
			e.lending.begin(wanted.Secret) && !e.lendTo(ctx, r, wanted) {
			e.lending.end()
		}
	}
	return err
}

// requestIn finds a request in a statement.
func requestIn(statement string) (wanted request, ok bool) {
	_, rest, found := strings.Cut(statement, requestMark)
	text, _, ended := strings.Cut(rest, " */")
	return wanted, found && ended && json.Unmarshal([]byte(text), &wanted) == nil && wanted.Secret != ""
}

// lendTo begins to send, unless it is not the mirror who asks.
func (e *Engine) lendTo(ctx context.Context, r *process.Run, wanted request) bool {
	if known := e.partner().Address; known != "" && known != wanted.Address {
		e.log.WarnContext(ctx, "a copy was asked for by somebody who is not the mirror, and is not sent",
			slog.String("address", wanted.Address), slog.String("mirror", known))
		return false
	}
	return e.background(ctx, r, func(ctx context.Context) {
		defer e.lending.end()
		began := now()
		e.log.InfoContext(ctx, "copy for the mirror begins", slog.String("address", wanted.Address))
		if err := e.lend(ctx, wanted); err != nil {
			e.log.WarnContext(ctx, "copy for the mirror not sent", slog.Any("error", err))
			return
		}
		e.log.InfoContext(ctx, "copy for the mirror sent", slog.Duration("took", since(began)))
	})
}

// lend sends a backup of the running server.
func (e *Engine) lend(ctx context.Context, wanted request) error {
	plain, err := dial.Context(ctx, "tcp", wanted.Address)
	if err != nil {
		return err
	}
	defer plain.Close()
	defer context.AfterFunc(ctx, func() { _ = plain.Close() })()
	conn := tls.Client(plain, &tls.Config{
		MinVersion: tls.VersionTLS13,
		//nolint:gosec // No authority knows a certificate that is made for one copy: the request names it.
		InsecureSkipVerify: true,
		VerifyPeerCertificate: func(chain [][]byte, _ [][]*x509.Certificate) error {
			if sum := sha256.Sum256(chain[0]); hex.EncodeToString(sum[:]) != wanted.Certificate {
				return errors.New("it is not who asked for the copy")
			}
			return nil
		},
	})
	text, err := json.Marshal(offer{Secret: wanted.Secret, Size: sizeOf(e.cfg.DataDir)})
	if err != nil {
		return err
	}
	if err := writeFrame(conn, text); err != nil {
		return err
	}
	cmd, err := e.asAgent(ctx, backupProgram, append(e.optionFiles(), "--backup", "--stream=mbstream",
		"--datadir="+e.cfg.DataDir, "--socket="+e.cfg.Socket, "--user="+e.cfg.User)...)
	if err != nil {
		return errors.Join(err, writeFrame(conn, nil), writeFrame(conn, []byte(err.Error())))
	}
	defer bound(cmd)()
	var said tail
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return err
	}
	sent := send(ctx, conn, out, wanted.Rate)
	if sent != nil {
		_ = cmd.Cancel() // Else it would wait for somebody to read.
	}
	if err = errors.Join(sent, cmd.Wait()); err != nil {
		err = fmt.Errorf("%s: %w: %s%s", backupProgram, err, lastLines(string(said)), e.inheritedLimits(ctx))
	}
	trouble := ""
	if err != nil {
		trouble = err.Error()
	}
	return errors.Join(err, writeFrame(conn, nil), writeFrame(conn, []byte(trouble)), conn.Close())
}

// inheritedLimits names the server's limits that may have ended mariadb-backup, whose session the agent cannot set up.
func (e *Engine) inheritedLimits(ctx context.Context) string {
	var limits row
	err := e.withSession(ctx, func(ctx context.Context, s *session) (err error) {
		limits, err = s.one(ctx, `select group_concat(lower(variable_name), ' = ', global_value separator ', ') as text
			from information_schema.system_variables where global_value + 0 <> default_value + 0 and variable_name in
			('max_statement_time', 'max_join_size', 'sql_select_limit', 'tmp_disk_table_size', 'max_session_mem_used',
			'lock_wait_timeout', 'idle_transaction_timeout', 'idle_readonly_transaction_timeout', 'max_allowed_packet')`)
		return err
	})
	if err != nil {
		return "; the server's limits could not be read: " + err.Error()
	}
	if limits["text"] == "" {
		return ""
	}
	return "; its session inherits " + limits["text"]
}

// send passes a stream on in pieces, at most so many bytes in a second.
func send(ctx context.Context, to io.Writer, from io.Reader, rate int64) error {
	buffer := make([]byte, 256<<10)
	began, done := now(), int64(0)
	for {
		n, err := io.ReadAtLeast(from, buffer, 1)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := writeFrame(to, buffer[:n]); err != nil {
			return err
		}
		done += int64(n)
		for rate > 0 && time.Duration(float64(done)/float64(rate)*float64(time.Second)) > since(began) {
			if err := pause(ctx); err != nil {
				return err
			}
		}
	}
}

// tail keeps the end of what a program says.
type tail []byte

func (t *tail) Write(text []byte) (int, error) {
	const most = 4 << 10
	*t = append(*t, text...)
	*t = (*t)[max(0, len(*t)-most):]
	return len(text), nil
}

// sizeOf is about how much a backup of a data directory brings.
func sizeOf(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return nil //nolint:nilerr // It is only about.
		}
		if info, err := entry.Info(); err == nil && !strings.Contains(entry.Name(), "-bin.") {
			size += info.Size()
		}
		return nil
	})
	return size
}

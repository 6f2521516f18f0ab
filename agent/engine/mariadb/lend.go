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

// mariadb-backup must run on the primary's host, but the backup is needed on the mirror's. The two engines
// communicate only through their databases, so the mirror requests a backup with a sleeping statement, which the
// primary's engine finds in the process list. The backup is sent to the mirror's database port, so no additional
// port has to be open.
//
// The request carries the fingerprint of a single-use certificate and a secret, so only the mirror can read the
// stream and only the primary can send it. A request requires the pair's replication account.

// request is a mirror's request for a backup.
type request struct {
	Address     string `json:"address"` // where the mirror listens for the stream
	Certificate string `json:"certificate"`
	Secret      string `json:"secret"`
	Rate        int64  `json:"rate,omitempty"` // bytes per second; 0: no limit
}

// requestMark begins the comment that holds a request.
const requestMark = "witness clone "

// offer is the first frame of a stream.
type offer struct {
	Secret string `json:"secret"`
	Size   int64  `json:"size"` // estimate, in bytes
}

const (
	// offerPatience is how long the primary's engine may take to start sending.
	offerPatience = 30 * time.Second
	// mostFrame is the size limit of a frame, in bytes.
	mostFrame = 1 << 20
)

// borrow requests a backup from the primary's engine and extracts it into dir.
func (f *following) borrow(ctx context.Context, dir string) error {
	certificate, fingerprint, err := newCertificate()
	if err != nil {
		return err
	}
	var listening net.ListenConfig
	listener, err := listening.Listen(ctx, "tcp", f.cfg.Listen)
	if err != nil {
		return fmt.Errorf("wait for the backup stream: %w", err)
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
		cancel(fmt.Errorf("the connection to the primary ended: %w", errors.Join(err, errors.New("the backup request is "+
			"no longer active"))))
	}()
	patience := time.AfterFunc(offerPatience, func() {
		cancel(fmt.Errorf("the agent on %s has not started to send the backup; see its log", f.peer.Host))
	})
	defer patience.Stop()
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS13}
	for {
		conn, err := listener.Accept()
		if err != nil {
			return fmt.Errorf("wait for the backup stream: %w", errors.Join(context.Cause(ctx), err))
		}
		secure := tls.Server(conn, config)
		begun, err := hear(ctx, secure, wanted.Secret)
		if err != nil { // Probably a database client.
			_ = conn.Close()
			continue
		}
		patience.Stop()
		defer secure.Close()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		return f.unpack(ctx, secure, begun.Size, dir)
	}
}

// hear completes the TLS handshake, reads the header and verifies its secret.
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
		err = errors.New("wrong secret")
	}
	return begun, err
}

// unpack extracts a backup stream into dir.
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
		// The final frame carries the sender's error, and is empty on success.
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

// tellEvery is the time between progress reports.
const tellEvery = time.Second

// writeFrame writes a length-prefixed frame.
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
		return nil, fmt.Errorf("receive the backup: %w", err)
	}
	length := int(binary.BigEndian.Uint32(head[:]))
	if length > mostFrame {
		return nil, errors.New("receive the backup: frame too large")
	}
	if buffer == nil {
		buffer = make([]byte, length)
	}
	if _, err := io.ReadFull(r, buffer[:length]); err != nil {
		return nil, fmt.Errorf("receive the backup: %w", err)
	}
	return buffer[:length], nil
}

// newCertificate returns a single-use certificate and its fingerprint.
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

// lending ensures that a primary serves each request once, and one at a time.
type lending struct {
	mu       sync.Mutex
	underway bool
	seen     map[string]bool // secrets of served requests, which linger in the process list
}

// begin claims a request. It returns false if the request was already served or another is in progress.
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

// lendOnRequest starts sending a backup if the mirror has requested one. It does not wait for the transfer.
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

// lendTo starts a transfer, unless the request comes from a host other than the mirror.
func (e *Engine) lendTo(ctx context.Context, r *process.Run, wanted request) bool {
	if known := e.partner().Address; known != "" && known != wanted.Address {
		e.log.WarnContext(ctx, "ignoring a backup request from a host that is not the mirror",
			slog.String("address", wanted.Address), slog.String("mirror", known))
		return false
	}
	return e.background(ctx, r, func(ctx context.Context) {
		defer e.lending.end()
		began := now()
		e.log.InfoContext(ctx, "sending a backup to the mirror", slog.String("address", wanted.Address))
		if err := e.lend(ctx, wanted); err != nil {
			e.log.WarnContext(ctx, "failed to send a backup to the mirror", slog.Any("error", err))
			return
		}
		e.log.InfoContext(ctx, "sent a backup to the mirror", slog.Duration("took", since(began)))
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
		//nolint:gosec // The single-use certificate has no CA; the request pins its fingerprint.
		InsecureSkipVerify: true,
		VerifyPeerCertificate: func(chain [][]byte, _ [][]*x509.Certificate) error {
			if sum := sha256.Sum256(chain[0]); hex.EncodeToString(sum[:]) != wanted.Certificate {
				return errors.New("the receiver's certificate does not match the request")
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
		_ = cmd.Cancel() // Otherwise it would block on the pipe.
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

// send copies a stream in frames, limited to rate bytes per second unless rate is 0.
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

// tail keeps the last 4 KiB of a program's output.
type tail []byte

func (t *tail) Write(text []byte) (int, error) {
	const most = 4 << 10
	*t = append(*t, text...)
	*t = (*t)[max(0, len(*t)-most):]
	return len(text), nil
}

// sizeOf estimates the size of a backup of dir, in bytes.
func sizeOf(dir string) (size int64) {
	_ = filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return nil //nolint:nilerr // This is only an estimate.
		}
		if info, err := entry.Info(); err == nil && !strings.Contains(entry.Name(), "-bin.") {
			size += info.Size()
		}
		return nil
	})
	return size
}

//go:build linux

package mariadb

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/witnessd/witnessd/agent/engine"
	"github.com/witnessd/witnessd/agent/engine/datadir"
	"github.com/witnessd/witnessd/agent/engine/mariadb/backup"
	"github.com/witnessd/witnessd/agent/engine/mariadb/conf"
	"github.com/witnessd/witnessd/agent/engine/mariadb/instance"
	"github.com/witnessd/witnessd/agent/engine/mariadb/sqlconn"
	"github.com/witnessd/witnessd/internal/sys/clock"
	"github.com/witnessd/witnessd/internal/sys/proc"
	"github.com/witnessd/witnessd/internal/sys/socket"
)

// mariadb-backup must run on the primary's host, but the backup is needed on the mirror's. The two engines
// communicate only through their databases, so the mirror requests a backup with a sleeping statement, which the
// primary's engine finds in the process list. The backup is sent to the mirror's database port, so no additional
// port has to be open.
//
// The request carries the fingerprint of a single-use certificate and a secret, so only the mirror can read the
// stream and only the primary can send it. A request requires the pair's replication account, and is as well
// protected as the agent's other logins at the primary.

const (
	// backupStartTimeout is how long the primary's engine may take to start sending.
	backupStartTimeout = 30 * time.Second
	// receiverConnectTimeout bounds one attempt to connect to the receiver, with the TLS handshake.
	receiverConnectTimeout = 3 * time.Second
	// requestRetryDelay is the pause before a request that was killed, or a connection that has failed, is repeated.
	requestRetryDelay = 100 * time.Millisecond
)

// receiveBackup requests a backup from the primary's engine and extracts it into dir.
func (f *rejoin) receiveBackup(ctx context.Context, dir string) error {
	if err := f.requirePin(ctx); err != nil {
		return err
	}
	certificate, fingerprint, err := backup.NewCertificate()
	if err != nil {
		return err
	}
	var listening net.ListenConfig
	listener, err := listening.Listen(ctx, "tcp", f.backupAddress(ctx))
	if err != nil {
		return fmt.Errorf("wait for the backup stream: %w", err)
	}
	defer listener.Close()
	rate, _ := conf.ParseRate(f.cfg.Rejoin.CloneRate) // Validate has checked the value.
	wanted := backup.Request{Address: f.cfg.Advertise, Certificate: fingerprint, Secret: rand.Text(), Rate: rate}
	wanted.Sequences, wanted.Linked, wanted.Checkpoint = true, f.layout.LinkedDatabases(), f.isRepair || f.reclone
	config := &tls.Config{Certificates: []tls.Certificate{certificate}, MinVersion: tls.VersionTLS13}
	conn, header, err := f.awaitStream(ctx, listener, config, wanted)
	if err != nil {
		return fmt.Errorf("wait for the backup stream: %w", err)
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.NetConn().Close() })()
	if err := f.inst.CheckRoom(ctx, f.layout.SpaceNeeds(header.MinSize, header.Parts)); err != nil {
		return err
	}
	if err := f.extractBackup(ctx, conn, header.Size, dir); err != nil || !header.Sequences {
		return err
	}
	return f.receiveSequences(conn, dir)
}

// awaitStream shows the request on the primary until the stream arrives. From then on the clone depends on no session
// of this host, which a query killer would end.
func (f *rejoin) awaitStream(
	ctx context.Context, listener net.Listener, config *tls.Config, wanted backup.Request,
) (*tls.Conn, backup.Header, error) {
	asking, err := f.inst.ConnectPartner(ctx, f.peer)
	if err != nil {
		return nil, backup.Header{}, err
	}
	defer asking.Close()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(f.repeatRequest(ctx, asking, wanted)) }()
	return backup.Accept(ctx, listener, config, wanted.Secret)
}

// repeatRequest keeps the request in the primary's process list for backupStartTimeout, and returns why it gave up.
func (f *rejoin) repeatRequest(ctx context.Context, asking *sqlconn.Session, wanted backup.Request) error {
	ctx, cancel := context.WithTimeout(ctx, backupStartTimeout)
	defer cancel()
	advice := "see its log"
	for {
		_, errRequest := asking.Query(ctx, backup.FormatMessage(backup.RequestMark, wanted, 2*backupStartTimeout))
		if over := clock.Sleep(ctx, requestRetryDelay) != nil; over {
			return fmt.Errorf("the agent on %s has not started to send the backup; %s", f.peer.Host, advice)
		}
		if err := sqlconn.CheckConnected(ctx, asking); err != nil {
			return fmt.Errorf("the connection to the primary ended: %w", err)
		}
		advice = fmt.Sprintf("the request was killed there or failed (%v); exempt the account %s from query killers",
			cmp.Or(errRequest, errors.New("interrupted")), f.cfg.ReplicationUser)
	}
}

// backupAddress returns where to wait for the backup. A server with several addresses may advertise any of them.
func (f *rejoin) backupAddress(ctx context.Context) string {
	own, port, _ := net.SplitHostPort(f.cfg.Listen) // Validate has checked both addresses.
	advertised, _, _ := net.SplitHostPort(f.cfg.Advertise)
	switch bind := f.inst.BindAddress(ctx, f.layout.Options); {
	case bind == own:
		return f.cfg.Listen
	case slices.Contains(conf.SplitBindAddress(bind), advertised):
		return net.JoinHostPort(advertised, port)
	}
	return ":" + port
}

// extractBackup extracts a backup stream into dir.
func (f *rejoin) extractBackup(ctx context.Context, conn io.Reader, size int64, dir string) error {
	cmd, err := f.inst.Command(ctx, instance.UnpackProgram, "-x", "-C", dir)
	if err != nil {
		return err
	}
	defer instance.KillWithAgent(cmd)()
	var output strings.Builder
	cmd.Stderr = &output
	in, err := cmd.StdinPipe()
	if err != nil {
		return err
	}
	if err := proc.StartAtNormalPriority(cmd); err != nil {
		return err
	}
	var meter engine.Meter
	var done int64
	var reported time.Time
	buffer := make([]byte, backup.MaxFrameSize)
	for {
		frame, errRead := backup.ReadFrame(conn, buffer)
		if errRead == nil && len(frame) == 0 {
			break
		}
		if errRead == nil {
			_, errRead = in.Write(frame)
		}
		if errRead != nil {
			err = errRead
			break
		}
		done += int64(len(frame))
		if at := clock.Now(); at.Sub(reported) >= progressInterval {
			reported = at
			f.reportProgress(meter.Measure(engine.Progress{Step: "clone", Done: done, Total: max(size, done)}, at))
		}
	}
	if err == nil {
		// The final frame carries the sender's error, and is empty on success.
		var text []byte
		if text, err = backup.ReadFrame(conn, buffer); err == nil && len(text) > 0 {
			err = errors.New(string(text))
		}
	}
	err = errors.Join(err, in.Close(), cmd.Wait())
	if err != nil && output.Len() > 0 {
		err = fmt.Errorf("%w: %s", err, instance.LastLines(output.String()))
	}
	return err
}

// progressInterval is the time between progress reports.
const progressInterval = time.Second

// connectReceiver connects to the host that has requested a backup. It retries for as long as that host waits, because
// a request is served only once. A host with a new address is not reached until this one has resolved its name again,
// and the fence's change to that address can silently drop a connection that has just begun.
func connectReceiver(ctx context.Context, wanted backup.Request) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, backupStartTimeout)
	defer cancel()
	for {
		conn, err := dialReceiver(ctx, wanted)
		if err == nil || clock.Sleep(ctx, requestRetryDelay) != nil {
			return conn, err
		}
	}
}

func dialReceiver(ctx context.Context, wanted backup.Request) (*tls.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, engine.ScaleTimeout(ctx, receiverConnectTimeout))
	defer cancel()
	plain, err := socket.Dial(ctx, "tcp", wanted.Address)
	if err != nil {
		return nil, err
	}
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
	if err := conn.HandshakeContext(ctx); err != nil {
		_ = plain.Close()
		return nil, err
	}
	return conn, nil
}

// streamBackup sends a backup of the running server.
func (e *Engine) streamBackup(ctx context.Context, wanted backup.Request, t *transfer) error {
	l, _ := e.inst.ReadLayout(ctx) // mariadb-backup reports unreadable option files.
	size, parts := l.Measure(wanted.Linked)
	text, err := json.Marshal(backup.Header{
		Secret: wanted.Secret, Size: size + datadir.Headroom(size), MinSize: size, Parts: parts,
		Sequences: wanted.Sequences,
	})
	if err != nil {
		return err
	}
	conn, err := connectReceiver(ctx, wanted)
	if err != nil {
		return err
	}
	defer conn.NetConn().Close()
	defer context.AfterFunc(ctx, func() { _ = conn.NetConn().Close() })()
	if err := backup.WriteFrame(conn, text); err != nil {
		return err
	}
	// The server allows one backup at a time. The receiver has the header, so it waits.
	e.backups.running.Lock()
	defer e.backups.running.Unlock()
	if wanted.Checkpoint {
		e.makeCheckpoint(ctx)
	}
	cmd, err := e.inst.ClientCommand(ctx, instance.BackupProgram,
		append(e.inst.OptionArgs(), "--backup", "--stream=mbstream",
			"--datadir="+e.cfg.DataDir, "--socket="+e.cfg.Socket, "--user="+e.cfg.User)...)
	if err != nil {
		return e.finishStream(ctx, conn, wanted, err)
	}
	defer instance.KillWithAgent(cmd)()
	var output tailBuffer
	cmd.Stderr = &output
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := proc.StartAtNormalPriority(cmd); err != nil {
		return err
	}
	sent := backup.Send(ctx, watchedWriter{conn, t}, out, wanted.Rate)
	if sent != nil {
		_ = cmd.Cancel() // Otherwise it would block on the pipe.
	}
	if err = errors.Join(sent, cmd.Wait()); err != nil {
		err = fmt.Errorf("%s: %w: %s%s%s", instance.BackupProgram, err, instance.LastLines(string(output)),
			explainLostSession(string(output), e.cfg.User), e.inheritedLimits(ctx))
	}
	return e.finishStream(ctx, conn, wanted, err)
}

// checkpointTimeout bounds the wait for InnoDB to write its dirty pages.
const checkpointTimeout = 5 * time.Minute

// makeCheckpoint keeps earlier redo records out of a backup. Preparing it would replay a DISCARD TABLESPACE, and delete
// the file that was imported afterwards. The standby's check notices that, so a failure is only logged.
func (e *Engine) makeCheckpoint(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, checkpointTimeout)
	defer cancel()
	if err := e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) error {
		return s.ExecAll(ctx, "set global innodb_log_checkpoint_now = on")
	}); err != nil {
		e.log.InfoContext(ctx, "the backup begins without a checkpoint", slog.Any("error", err))
	}
}

// finishStream ends the backup's frames, and sends its error or the sequences.
func (e *Engine) finishStream(ctx context.Context, conn io.WriteCloser, wanted backup.Request, err error) error {
	var sequences []string
	if err == nil && wanted.Sequences {
		sequences, err = e.readSequences(ctx)
	}
	failure := ""
	if err != nil {
		failure = err.Error()
	}
	err = errors.Join(err, backup.WriteFrame(conn, nil), backup.WriteFrame(conn, []byte(failure)))
	if err == nil && wanted.Sequences {
		err = sendSequences(conn, sequences)
	}
	return errors.Join(err, conn.Close())
}

// lostSession matches how mariadb-backup reports that the server has ended its session or statement.
var lostSession = regexp.MustCompile(`(?i)server has gone away|lost connection to|connection was killed|` +
	`query execution was interrupted`)

// explainLostSession names the likely cause if mariadb-backup has lost its session, which is idle during most of a
// backup. A server that exits cancels the transfer instead.
func explainLostSession(output, user string) string {
	if !lostSession.MatchString(output) {
		return ""
	}
	return "; its session was killed on the primary: exempt the account " + user + " from jobs such as pt-kill that end " +
		"long queries or idle sessions"
}

// inheritedLimits names the server's limits that may have ended mariadb-backup, whose session the agent cannot set up.
func (e *Engine) inheritedLimits(ctx context.Context) string {
	var limits sqlconn.Row
	err := e.inst.WithSession(ctx, func(ctx context.Context, s *sqlconn.Session) (err error) {
		limits, err = s.QueryRow(ctx, `select group_concat(lower(variable_name), ' = ', global_value separator ', ') as text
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

// tailBuffer keeps the last 4 KiB of a program's output.
type tailBuffer []byte

func (t *tailBuffer) Write(text []byte) (int, error) {
	const most = 4 << 10
	*t = append(*t, text...)
	*t = (*t)[max(0, len(*t)-most):]
	return len(text), nil
}

package backup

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
	"math/big"
	"strings"
	"time"

	"github.com/witnessd/witnessd/internal/sys/clock"
)

// Request is a mirror's request for a backup.
type Request struct {
	Address     string `json:"address"` // where the mirror listens for the stream
	Certificate string `json:"certificate"`
	Secret      string `json:"secret"`
	Rate        int64  `json:"rate,omitempty"` // bytes per second; 0: no limit
	// Linked names the databases that the receiver keeps on other disks.
	Linked []string `json:"linked,omitempty"`
	// Sequences asks for their state after the backup.
	Sequences bool `json:"sequences,omitempty"`
	// Checkpoint asks for an InnoDB checkpoint before the backup. Earlier releases ignore it.
	Checkpoint bool `json:"checkpoint,omitempty"`
}

// These begin the comment that holds a message.
const (
	RequestMark = "witness clone " // a Request
	// QuestionMark is for a Request of a dry run. Earlier releases fail to parse it, and ignore it.
	QuestionMark = RequestMark + "check "
	AnswerMark   = "witness checked " // the Header that results from a dry run
)

// FormatMessage returns a statement that shows a message in the process list for a while.
func FormatMessage(mark string, message any, lifetime time.Duration) string {
	text, _ := json.Marshal(message) // Requests and headers can always be encoded.
	// An asterisk in a file's name could end the comment.
	return fmt.Sprintf("select /* %s%s */ sleep(%.0f)", mark, strings.ReplaceAll(string(text), "*", `\u002a`),
		lifetime.Seconds())
}

// ParseMessage decodes the message in a statement, and reports whether there is one with this mark.
func ParseMessage(statement, mark string, message any) bool {
	_, rest, found := strings.Cut(statement, mark)
	text, _, ended := strings.Cut(rest, " */")
	return found && ended && json.Unmarshal([]byte(text), message) == nil
}

// ParseRequest finds a request in a statement.
func ParseRequest(statement string) (wanted Request, ok bool) {
	ok = ParseMessage(statement, RequestMark, &wanted)
	return wanted, ok && wanted.Secret != ""
}

// Header is the first frame of a stream.
type Header struct {
	Secret string `json:"secret"`
	Size   int64  `json:"size"` // estimate, in bytes
	// MinSize is a lower bound of the size. Earlier releases do not send it.
	MinSize int64 `json:"min_size,omitempty"`
	// Parts are the shares of the linked databases and the top-level files in MinSize.
	Parts map[string]int64 `json:"parts,omitempty"`
	// Problem is why a dry run has failed.
	Problem string `json:"problem,omitempty"`
	// Sequences announces that they follow the backup. Earlier releases do not send them.
	Sequences bool `json:"sequences,omitempty"`
}

// MaxFrameSize is the size limit of a frame, in bytes.
const MaxFrameSize = 1 << 20

// readHeader completes the TLS handshake, reads the header and verifies its secret.
func readHeader(ctx context.Context, conn *tls.Conn, secret string) (Header, error) {
	const headerTimeout = 15 * time.Second
	ctx, cancel := context.WithTimeout(ctx, headerTimeout)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = conn.NetConn().Close() })
	defer stop()
	if err := conn.HandshakeContext(ctx); err != nil {
		return Header{}, err
	}
	text, err := ReadFrame(conn, nil)
	var header Header
	if err == nil {
		err = json.Unmarshal(text, &header)
	}
	if err == nil && header.Secret != secret {
		err = errors.New("wrong secret")
	}
	return header, err
}

// WriteFrame writes a length-prefixed frame.
func WriteFrame(w io.Writer, frame []byte) error {
	var head [4]byte
	binary.BigEndian.PutUint32(head[:], uint32(len(frame)))
	if _, err := w.Write(head[:]); err != nil {
		return err
	}
	_, err := w.Write(frame)
	return err
}

// ReadFrame reads one frame into buffer, which must be nil or hold MaxFrameSize bytes.
func ReadFrame(r io.Reader, buffer []byte) ([]byte, error) {
	var head [4]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, fmt.Errorf("receive the backup: %w", err)
	}
	length := int(binary.BigEndian.Uint32(head[:]))
	if length > MaxFrameSize {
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

// NewCertificate returns a single-use certificate and its fingerprint.
func NewCertificate() (tls.Certificate, string, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return tls.Certificate{}, "", err
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: clock.Now().AddDate(1, 0, 0)}
	text, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		return tls.Certificate{}, "", err
	}
	sum := sha256.Sum256(text)
	return tls.Certificate{Certificate: [][]byte{text}, PrivateKey: key}, hex.EncodeToString(sum[:]), nil
}

// throttleInterval is the sleep between two checks of the rate limit.
const throttleInterval = 2 * time.Millisecond

// Send copies a stream in frames, limited to rate bytes per second unless rate is 0.
func Send(ctx context.Context, to io.Writer, from io.Reader, rate int64) error {
	buffer := make([]byte, 256<<10)
	began := clock.Now()
	done := int64(0)
	for {
		n, err := io.ReadAtLeast(from, buffer, 1)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := WriteFrame(to, buffer[:n]); err != nil {
			return err
		}
		done += int64(n)
		for rate > 0 && time.Duration(float64(done)/float64(rate)*float64(time.Second)) > clock.Since(began) {
			if err := clock.Sleep(ctx, throttleInterval); err != nil {
				return err
			}
		}
	}
}

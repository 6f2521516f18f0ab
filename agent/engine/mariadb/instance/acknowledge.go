//go:build linux

package instance

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
)

// Acknowledge completes the commits that wait for the mirror up to an offset in a binlog file. The caller must know
// that the mirror has them. No SQL statement does this, but the server takes the position at which a semi-synchronous
// replica starts to read as its acknowledgment.
func (in *Instance) Acknowledge(ctx context.Context, file string, offset uint32) error {
	var conn net.Conn
	s, err := in.openLocal(func(c net.Conn) { conn = c })
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.ExecAll(ctx, "set @rpl_semi_sync_slave = 1, @mariadb_slave_capability = 4, "+
		"@master_binlog_checksum = @@global.binlog_checksum"); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	if err := sendLastRequest(conn, dumpRequest(file, offset)); err != nil {
		return fmt.Errorf("request the binlog from %s:%d: %w", file, offset, err)
	}
	return nil
}

// sendLastRequest sends a request and waits until the server closes the connection. A dump thread does not exit until
// the server's acknowledgment thread wakes up, which on an idle server takes an event on this socket: the half-close.
func sendLastRequest(conn net.Conn, request []byte) error {
	socket, ok := conn.(*net.UnixConn)
	if !ok {
		return fmt.Errorf("the connection is a %T, not a Unix socket", conn)
	}
	if _, err := socket.Write(request); err != nil {
		return err
	}
	if err := socket.CloseWrite(); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, socket)
	return err
}

// dumpRequest returns a COM_BINLOG_DUMP packet that does not wait for new events.
func dumpRequest(file string, offset uint32) []byte {
	const command, nonBlocking, serverID = 0x12, 1, 0
	body := binary.LittleEndian.AppendUint32([]byte{command}, offset)
	body = binary.LittleEndian.AppendUint16(body, nonBlocking)
	body = append(binary.LittleEndian.AppendUint32(body, serverID), file...)
	// The header is three bytes of length and the sequence number 0.
	return append(binary.LittleEndian.AppendUint32(nil, uint32(len(body))), body...)
}

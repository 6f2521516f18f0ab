package quorum

import (
	"errors"
	"net"
)

// socket is a connection of the client. Only awaitInput waits.
type socket struct{ *net.TCPConn }

// shutDown ends the connection. Close alone would not, while the store has a copy.
func (s *socket) shutDown() {
	_ = s.CloseWrite() // fails only if the connection has ended
	_ = s.Close()
}

// position is the kernel's count of the bytes that all processes have read from a socket and written to it.
type position struct {
	Socket        uint64 // its inode
	Read, Written int64
}

// stream is the write-ahead log of a connection. Input is handled while it is still in the socket. The result is saved,
// and only then is the input removed and the output written. After a crash, the socket's position tells how much of
// that was done, so no message is lost or handled twice.
type stream struct {
	Position position
	Handled  int    // the bytes after Position.Read that were handled
	Output   []byte // to be written at Position.Written
	Partial  []byte // the start of an incomplete message
}

// flush removes the handled input and writes the output.
func (s *stream) flush(to *socket) error {
	if s.Handled > 0 {
		if err := to.discardInput(s.Handled); err != nil {
			return err
		}
	}
	if len(s.Output) > 0 {
		if err := to.writeOutput(s.Output); err != nil {
			return err
		}
	}
	s.Position.Read += int64(s.Handled)
	s.Position.Written += int64(len(s.Output))
	s.Handled = 0
	s.Output = nil
	return nil
}

// skipTo drops the part of a flush that the previous process has done.
func (s *stream) skipTo(at position) error {
	read := at.Read - s.Position.Read
	written := at.Written - s.Position.Written
	if at.Socket != s.Position.Socket || read < 0 || read > int64(s.Handled) ||
		written < 0 || written > int64(len(s.Output)) {
		return errors.New("the saved state does not match the connection")
	}
	s.Position = at
	s.Handled = s.Handled - int(read)
	s.Output = s.Output[written:]
	return nil
}

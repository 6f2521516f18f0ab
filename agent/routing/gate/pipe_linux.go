package gate

import "golang.org/x/sys/unix"

// pipe holds a stream's bytes between two splices.
type pipe struct{ in, out int }

// newPipe creates a pipe of spliceSize, or as large as this user is allowed.
func newPipe() (*pipe, error) {
	var fds [2]int
	if err := unix.Pipe2(fds[:], unix.O_NONBLOCK|unix.O_CLOEXEC); err != nil {
		return nil, err
	}
	_, _ = unix.FcntlInt(uintptr(fds[1]), unix.F_SETPIPE_SZ, spliceSize)
	return &pipe{in: fds[1], out: fds[0]}, nil
}

func (p *pipe) close() {
	_ = unix.Close(p.in)
	_ = unix.Close(p.out)
}

func (l *loop) takePipe() *pipe {
	if n := len(l.pipes); n > 0 {
		p := l.pipes[n-1]
		l.pipes = l.pipes[:n-1]
		return p
	}
	p, err := newPipe()
	if err != nil {
		return nil // out of descriptors; copying needs none
	}
	return p
}

func (l *loop) givePipe(p *pipe) {
	if len(l.pipes) < maxSpares {
		l.pipes = append(l.pipes, p)
		return
	}
	p.close()
}

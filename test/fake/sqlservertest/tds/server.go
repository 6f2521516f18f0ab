package tds

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"sync"
)

// Session is one client's session; its requests are sequential.
type Session interface {
	// Run executes a request. ctx is canceled when the client sends an attention or disconnects.
	Run(ctx context.Context, q Request) Response
	// Close is called once, when the connection has ended.
	Close()
}

// Server accepts TDS connections. Set its fields before Serve.
type Server struct {
	// Name is sent with every error.
	Name string
	// Login creates a client's session or rejects the login. ctx lasts as long as the connection. kill closes the
	// connection without a response, from any goroutine.
	Login func(ctx context.Context, l Login, kill func()) (Session, Greeting, []Error)
	// Gate, if set, is called before every response and may block forever.
	Gate func(ctx context.Context)
	// TLS,, if set, lets clients request encryption: negotiated in TDS 7, or from the start in TDS 8.
	TLS *tls.Config

	mu      sync.Mutex
	closed  bool
	open    map[*connection]bool
	spid    uint16
	clients sync.WaitGroup
}

// Serve accepts connections until the listener is closed. It can be called again with another.
func (s *Server) Serve(ctx context.Context, l net.Listener) error {
	for {
		raw, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("accept clients: %w", err)
		}
		c := s.admitConnection(ctx, raw)
		if c == nil {
			return nil
		}
		s.clients.Go(func() {
			c.serve()
			s.mu.Lock()
			delete(s.open, c)
			s.mu.Unlock()
		})
	}
}

func (s *Server) admitConnection(ctx context.Context, raw net.Conn) *connection {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		//nolint:errcheck // nothing was said on it
		raw.Close()
		return nil
	}
	const systemSessions = 50
	s.spid++
	c := &connection{server: s, raw: raw, spid: systemSessions + s.spid, size: standardPacket}
	c.ctx, c.cancel = context.WithCancel(context.WithoutCancel(ctx))
	if s.open == nil {
		s.open = map[*connection]bool{}
	}
	s.open[c] = true
	return c
}

// Drop closes all open connections.
func (s *Server) Drop() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.open {
		c.kill()
	}
}

// Close closes all connections, rejects new ones, and waits for their handlers. The caller must close the
// listener.
func (s *Server) Close() {
	s.mu.Lock()
	s.closed = true
	for c := range s.open {
		c.kill()
	}
	s.mu.Unlock()
	s.clients.Wait()
}

// Sessions returns how many connections are open.
func (s *Server) Sessions() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.open)
}

// connection is a client's connection. One goroutine reads it; another executes the requests and responds, so
// that attention and a disconnect are seen while a statement waits.
type connection struct {
	server *Server
	raw    net.Conn // as returned by Accept
	stream net.Conn // raw, or TLS on it
	in     *bufio.Reader
	ctx    context.Context // canceled when the connection closes
	cancel context.CancelFunc
	spid   uint16
	size   int
}

func (c *connection) kill() {
	c.cancel()
	//nolint:errcheck // the client may have closed it first
	c.raw.Close()
}

func (c *connection) serve() {
	defer c.kill()
	if !c.beginsWithTLS() {
		return
	}
	session := c.handleLogin()
	if session == nil {
		return
	}
	defer session.Close()
	messages, attention := make(chan message), make(chan struct{}, 1)
	var reading sync.WaitGroup
	defer reading.Wait()
	defer c.kill()
	reading.Go(func() { c.readRequests(messages, attention) })
	for {
		select {
		case <-c.ctx.Done():
			return
		case <-attention:
			if !c.ackAttention() {
				return
			}
		case m := <-messages:
			if !c.handleRequest(session, m, attention) {
				return
			}
		}
	}
}

func (c *connection) waitAtGate() {
	if c.server.Gate != nil {
		c.server.Gate(c.ctx)
	}
}

func (c *connection) write(body []byte) bool {
	_, err := c.stream.Write(splitPackets(packetReply, body, c.size, c.spid))
	return err == nil
}

// handleLogin returns the client's session, or nil if the login fails.
func (c *connection) handleLogin() Session {
	// No goroutine reads while the login waits in Gate, so if the client disconnects, only kill closes the
	// connection.
	m, err := readMessage(c.in)
	if err != nil || m.kind != packetPrelogin {
		return nil
	}
	c.waitAtGate()
	// Within TDS 8 everything is encrypted already.
	encrypted := c.server.TLS != nil && c.stream == c.raw && wantsEncryption(m.body)
	if !c.write(preloginResponse(encrypted)) {
		return nil
	}
	if encrypted && c.startTLS() != nil {
		return nil
	}
	m, err = readMessage(c.in)
	if err != nil || m.kind != packetLogin {
		return nil
	}
	c.waitAtGate()
	l, err := parseLogin(m.body)
	if err != nil {
		const notRecognized = 17832
		c.write(errorResponse(c.server.Name, []Error{{Number: notRecognized, Class: 20, State: 1, Message: err.Error()}}))
		return nil
	}
	session, greeting, refused := c.server.Login(c.ctx, l, c.kill)
	if refused != nil {
		c.write(errorResponse(c.server.Name, refused))
		return nil
	}
	if !c.write(l.acceptResponse(greeting)) {
		session.Close()
		return nil
	}
	c.size = l.packet
	return session
}

// readRequests forwards the client's messages until it disconnects.
func (c *connection) readRequests(messages chan<- message, attention chan<- struct{}) {
	defer c.cancel()
	for {
		m, err := readMessage(c.in)
		if err != nil {
			return
		}
		if m.kind == packetAttention {
			select {
			case attention <- struct{}{}:
			default: // an attention is already pending, and one acknowledgment is enough
			}
			continue
		}
		select {
		case messages <- m:
		case <-c.ctx.Done():
			return
		}
	}
}

// ackAttention acknowledges an attention. The client waits for that even if no statement was running.
func (c *connection) ackAttention() bool {
	c.waitAtGate()
	var w writer
	w.writeDone(tokenDone, doneAttention, 0, 0)
	return c.write(w.b)
}

// handleRequest runs one request; false if the connection is over.
func (c *connection) handleRequest(session Session, m message, attention <-chan struct{}) bool {
	c.waitAtGate()
	q, err := parseRequest(m)
	if err != nil {
		const protocol = 4002
		c.write(errorResponse(c.server.Name, []Error{{Number: protocol, Class: 16, State: 1, Message: err.Error()}}))
		return false
	}
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	result := make(chan Response, 1)
	go func() { result <- session.Run(ctx, q) }()
	select {
	case <-attention:
		cancel()
		<-result
		return c.ackAttention()
	case <-c.ctx.Done():
		cancel()
		<-result
		return false
	case r := <-result:
		if r.Drop || c.ctx.Err() != nil {
			return false
		}
		c.waitAtGate()
		return c.write(c.encodeResponse(q, r))
	}
}

// encodeResponse turns an answer into tokens; a value that does not fit its column becomes an error that the client
// sees.
func (c *connection) encodeResponse(q Request, r Response) (body []byte) {
	defer func() {
		if why := recover(); why != nil {
			body = errorResponse(c.server.Name,
				[]Error{{Number: 50000, Class: 16, State: 1, Message: fmt.Sprint("the fake: ", why)}})
		}
	}()
	var w writer
	w.writeResponse(c.server.Name, r, q.Call)
	return w.b
}

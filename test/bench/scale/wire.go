//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
)

// wire is a single-stream gRPC client without goroutines. Ten thousand grpc-go clients would use as much CPU as
// the nodes.
type wire struct {
	grpc.ClientStream // for the methods that sessions do not call
	conn              net.Conn
	frames            *http2.Framer
	read              []byte // received message bytes not yet consumed

	mu     sync.Mutex // held while a frame is written
	room   *sync.Cond // the window has grown, or it is closed
	window [2]int     // flow control windows of the connection and the stream
	closed bool
	sent   bool // a message was sent since pingAfter last checked
}

const (
	theStream   = 1
	firstWindow = 1<<16 - 1
	largestData = 1 << 14
	// endless is a window that no run uses up.
	endless = 1 << 30
	// messageHead is the size of a gRPC message header: a flag and a length.
	messageHead = 5
)

func newWire(conn net.Conn, pingTime time.Duration) grpc.ClientConnInterface {
	w := &wire{conn: conn, frames: http2.NewFramer(conn, conn), window: [2]int{firstWindow, firstWindow}}
	w.room = sync.NewCond(&w.mu)
	w.frames.SetReuseFrames()
	w.pingAfter(pingTime)
	return w
}

// pingAfter sends a ping whenever nothing has been sent for the given time.
func (w *wire) pingAfter(idleTimeout time.Duration) {
	time.AfterFunc(idleTimeout, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.closed || !w.sent && w.frames.WritePing(false, [8]byte{}) != nil {
			return
		}
		w.sent = false
		w.pingAfter(idleTimeout)
	})
}

// Invoke is not needed for a session.
func (*wire) Invoke(context.Context, string, any, any, ...grpc.CallOption) error {
	return errors.ErrUnsupported
}

// NewStream opens the only stream.
func (w *wire) NewStream(
	ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption,
) (grpc.ClientStream, error) {
	context.AfterFunc(ctx, func() {
		_ = w.conn.Close()
		w.mu.Lock()
		defer w.mu.Unlock()
		w.closed = true
		w.room.Broadcast()
	})
	var headers bytes.Buffer
	fields := hpack.NewEncoder(&headers)
	for _, f := range [][2]string{
		{":method", "POST"}, {":scheme", "https"}, {":path", method}, {":authority", w.conn.RemoteAddr().String()},
		{"content-type", "application/grpc"}, {"user-agent", "grpc-go/" + grpc.Version}, {"te", "trailers"},
	} {
		_ = fields.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}) // writes to a buffer cannot fail
	}
	first := bytes.NewBufferString(http2.ClientPreface)
	frames := http2.NewFramer(first, nil)
	err := errors.Join(
		frames.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: endless}),
		frames.WriteWindowUpdate(0, endless),
		frames.WriteHeaders(http2.HeadersFrameParam{StreamID: theStream, BlockFragment: headers.Bytes(), EndHeaders: true}),
	)
	if err == nil {
		_, err = first.WriteTo(w.conn)
	}
	return w, err
}

// SendMsg blocks while the flow control window is empty.
func (w *wire) SendMsg(m any) error {
	data, err := proto.MarshalOptions{}.MarshalAppend(make([]byte, messageHead, 64), m.(proto.Message))
	if err != nil {
		return err
	}
	binary.BigEndian.PutUint32(data[1:], uint32(len(data)-messageHead))
	w.mu.Lock()
	defer w.mu.Unlock()
	for w.sent = true; len(data) > 0; {
		n := min(len(data), largestData, w.window[0], w.window[theStream])
		switch {
		case w.closed:
			return io.EOF
		case n == 0:
			w.room.Wait()
		case w.frames.WriteData(theStream, false, data[:n]) != nil:
			return io.EOF // the receiver learns why
		}
		data, w.window[0], w.window[theStream] = data[n:], w.window[0]-n, w.window[theStream]-n
	}
	return nil
}

// RecvMsg reads frames until there is a message.
func (w *wire) RecvMsg(m any) error {
	for {
		if len(w.read) >= messageHead {
			if end := messageHead + int(binary.BigEndian.Uint32(w.read[1:])); len(w.read) >= end {
				err := proto.Unmarshal(w.read[messageHead:end], m.(proto.Message))
				w.read = append(w.read[:0], w.read[end:]...)
				return err
			}
		}
		frame, err := w.frames.ReadFrame()
		if err == nil {
			err = w.handleFrame(frame)
		}
		if err != nil {
			return err
		}
	}
}

func (w *wire) handleFrame(frame http2.Frame) error {
	if f, ok := frame.(*http2.DataFrame); ok {
		w.read = append(w.read, f.Data()...)
		return nil
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	switch f := frame.(type) {
	case *http2.WindowUpdateFrame:
		w.window[min(f.StreamID, theStream)] += int(f.Increment)
		w.room.Broadcast()
	case *http2.SettingsFrame:
		if !f.IsAck() {
			return w.frames.WriteSettingsAck()
		}
	case *http2.PingFrame:
		if !f.IsAck() {
			return w.frames.WritePing(true, f.Data)
		}
	case *http2.HeadersFrame:
		if f.StreamEnded() {
			return io.EOF
		}
	case *http2.RSTStreamFrame:
		return io.ErrUnexpectedEOF
	}
	return nil
}

package connlimit

import (
	"bytes"
	"net"
	"slices"
	"testing"

	"golang.org/x/net/http2"
)

// sink records all writes.
type sink struct {
	net.Conn
	got bytes.Buffer
}

func (s *sink) Write(b []byte) (int, error) { return s.got.Write(b) }

// TestFrameWatcher writes frames in pieces of every size, as gRPC's buffer may cut them.
func TestFrameWatcher(t *testing.T) {
	var frames bytes.Buffer
	f := http2.NewFramer(&frames, nil)
	for _, err := range []error{
		f.WriteSettings(http2.Setting{ID: http2.SettingMaxConcurrentStreams, Val: 4}),
		f.WriteData(1, false, bytes.Repeat([]byte{byte(http2.FrameGoAway)}, 300)),
		f.WriteRSTStream(3, http2.ErrCodeCancel),
		f.WriteRSTStream(5, http2.ErrCodeRefusedStream),
		f.WriteData(1, true, nil),
		f.WriteGoAway(7, http2.ErrCodeNo, []byte("graceful_stop")),
		f.WriteRSTStream(9, http2.ErrCodeFrameSize),
		f.WritePing(true, [8]byte{}),
		f.WriteGoAway(7, http2.ErrCodeEnhanceYourCalm, []byte("too_many_pings")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	for size := 1; size <= frames.Len(); size++ {
		var turned []string
		to := &sink{}
		c := &frameWatcher{Conn: &Conn{Conn: to, reject: func(why string, _ error) { turned = append(turned, why) }}}
		for piece := range slices.Chunk(frames.Bytes(), size) {
			if n, err := c.Write(piece); n != len(piece) || err != nil {
				t.Fatalf("write of %d: %d, %v", len(piece), n, err)
			}
		}
		if want := []string{Calls, Message, Pings}; !slices.Equal(turned, want) {
			t.Errorf("in pieces of %d: %v, want %v", size, turned, want)
		}
		if !bytes.Equal(to.got.Bytes(), frames.Bytes()) {
			t.Errorf("in pieces of %d: the data was altered", size)
		}
	}
}

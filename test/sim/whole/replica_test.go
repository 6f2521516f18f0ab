package whole

import (
	"context"
	"encoding/gob"
	"net"
	"time"
)

const (
	// replicationTimeout is how long a replication connection may be idle before it is closed.
	replicationTimeout = 1500 * time.Millisecond
	// keepaliveInterval is how often an idle primary sends a message.
	keepaliveInterval = 500 * time.Millisecond
	// reconnectDelay is how soon a mirror tries again.
	reconnectDelay = 200 * time.Millisecond
)

// hello is a mirror's first message, with its identity and position.
type hello struct {
	Host   string
	System string // empty: no data
	Eras   []era
	Length int
	Async  bool // it is a replica
}

// changes is a primary's message. The first also has the rewind point and the log's identity.
type changes struct {
	Refused string
	System  string
	Eras    []era
	Keep    int
	IDs     []uint64
}

// flush is a mirror's response, with its flushed position.
type flush struct{ Length int }

// feed is the primary's end of a mirror's connection.
type feed struct {
	conn    net.Conn
	from    string // the mirror's host
	sent    int
	flushed int
	news    chan struct{}
}

func (f *feed) kick() {
	select {
	case f.news <- struct{}{}:
	default:
	}
}

// acceptMirrors accepts connections until the process exits.
func (d *database) acceptMirrors(l net.Listener) {
	for {
		conn, err := l.Accept()
		if err != nil {
			return
		}
		f := &feed{conn: conn, news: make(chan struct{}, 1)}
		d.w.mu.Lock()
		if d.listener != l || !d.running {
			d.w.mu.Unlock()
			_ = conn.Close()
			return
		}
		d.feeds[f] = true
		d.w.mu.Unlock()
		d.tasks.Go(func() { d.serveMirror(f) })
	}
}

// serveMirror handles one mirror's connection.
func (d *database) serveMirror(f *feed) {
	defer func() {
		_ = f.conn.Close()
		f.kick()
		d.w.mu.Lock()
		defer d.w.mu.Unlock()
		delete(d.feeds, f)
		if d.feed == f {
			d.feed = nil
		}
	}()
	in, out := gob.NewDecoder(f.conn), gob.NewEncoder(f.conn)
	_ = f.conn.SetReadDeadline(time.Now().Add(replicationTimeout))
	var h hello
	if in.Decode(&h) != nil {
		return
	}
	first := d.admitMirror(f, h)
	if out.Encode(first) != nil || first.Refused != "" {
		return
	}
	ended := make(chan struct{})
	d.tasks.Go(func() {
		defer f.conn.Close()
		d.streamLog(f, out, ended)
	})
	defer close(ended)
	for {
		_ = f.conn.SetReadDeadline(time.Now().Add(replicationTimeout))
		var m flush
		if in.Decode(&m) != nil {
			return
		}
		d.w.mu.Lock()
		if d.feed == f {
			f.flushed = m.Length
			d.ackCommits()
		}
		d.w.mu.Unlock()
	}
}

// admitMirror accepts a mirror as the synchronous standby, accepts a replica, or rejects either.
func (d *database) admitMirror(f *feed, h hello) changes {
	d.w.mu.Lock()
	defer d.w.mu.Unlock()
	switch {
	case !d.isOpen() || d.hung || d.draining:
		return changes{Refused: "not a primary"}
	case h.System != "" && h.System != d.system:
		return changes{Refused: "foreign"}
	}
	f.from, f.sent = h.Host, d.commonPrefix(h.Eras, h.Length)
	if !h.Async {
		d.feed = f
	}
	f.kick()
	return changes{System: d.system, Eras: d.eras, Keep: f.sent}
}

// streamLog streams the log until the connection or the process ends.
func (d *database) streamLog(f *feed, out *gob.Encoder, ended <-chan struct{}) {
	ticker := time.NewTicker(keepaliveInterval)
	defer ticker.Stop()
	for {
		select {
		case <-f.news:
		case <-ticker.C:
		case <-ended:
			return
		}
		d.w.mu.Lock()
		hung := d.hung
		news := changes{IDs: d.log[f.sent:]}
		if !hung {
			f.sent = len(d.log)
		}
		d.w.mu.Unlock()
		if hung {
			continue
		}
		if out.Encode(news) != nil {
			return
		}
	}
}

// receiver is the mirror's side. It keeps reconnecting until it is stopped.
type receiver struct {
	upstream string
	async    bool   // as in hello
	live     bool   // changes stream in
	refused  string // by the upstream, at the last try
	stop     context.CancelFunc
}

// startFollowing begins to receive from an upstream. Called with world.mu held.
func (d *database) startFollowing(upstream string, async bool) {
	d.stopFollowing()
	ctx, stop := context.WithCancel(context.Background())
	r := &receiver{upstream: upstream, async: async, stop: stop}
	d.receiver = r
	d.tasks.Go(func() {
		for ctx.Err() == nil {
			d.receiveLog(ctx, r)
			d.w.mu.Lock()
			r.live = false
			d.w.mu.Unlock()
			select {
			case <-time.After(reconnectDelay):
			case <-ctx.Done():
			}
		}
	})
}

// stopFollowing stops replication. Called with world.mu held.
func (d *database) stopFollowing() {
	if d.receiver != nil {
		d.receiver.stop()
		d.receiver = nil
	}
}

func (d *database) receiveLog(ctx context.Context, r *receiver) {
	dialling, cancel := context.WithTimeout(ctx, replicationTimeout)
	defer cancel()
	conn, err := d.net.Dial(dialling, r.upstream)
	if err != nil {
		return
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	d.w.mu.Lock()
	h := hello{Host: d.name, Eras: d.eras, Length: len(d.log), Async: r.async}
	if d.data {
		h.System = d.system
	}
	d.w.mu.Unlock()
	in, out := gob.NewDecoder(conn), gob.NewEncoder(conn)
	if out.Encode(h) != nil {
		return
	}
	for first := true; ; first = false {
		_ = conn.SetReadDeadline(time.Now().Add(replicationTimeout))
		var m changes
		if in.Decode(&m) != nil {
			return
		}
		length, ok := d.applyChanges(ctx, r, m, first)
		if !ok || out.Encode(flush{Length: length}) != nil {
			return
		}
	}
}

// applyChanges writes changes to the disk. It blocks while the process hangs.
func (d *database) applyChanges(ctx context.Context, r *receiver, m changes, first bool) (length int, ok bool) {
	d.w.mu.Lock()
	defer d.w.mu.Unlock()
	for d.hung && d.receiver == r {
		d.w.mu.Unlock()
		select {
		case <-time.After(10 * time.Millisecond):
		case <-ctx.Done():
		}
		d.w.mu.Lock()
	}
	if d.receiver != r {
		return 0, false
	}
	if r.refused = m.Refused; m.Refused != "" {
		return 0, false
	}
	if first {
		d.rewind(m.Keep)
		d.eras, d.system = m.Eras, m.System
		return len(d.log), true
	}
	d.log = append(d.log, m.IDs...)
	d.data, r.live = true, true
	return len(d.log), true
}

// Package socket opens the agent's own connections past the local fence, and lists and destroys TCP sockets.
package socket

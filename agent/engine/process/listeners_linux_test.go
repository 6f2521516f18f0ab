package process

import (
	"fmt"
	"net"
	"os"
	"testing"
)

func TestListeners(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.7:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	for pid, want := range map[int]string{os.Getpid(): "[127.0.0.7]", 0: "[::]"} {
		if got := fmt.Sprint(Listeners(pid)); got != want {
			t.Errorf("process %d: got %s, want %s", pid, got, want)
		}
	}
}

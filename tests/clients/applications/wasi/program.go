// Copies its input in upper case, after a goroutine has slept.
package main

import (
	"io"
	"os"
	"time"
)

func main() {
	lines := make(chan string)
	go func() {
		time.Sleep(20 * time.Millisecond)
		lines <- os.Args[1] + os.Args[2] + os.Getenv("VAULTAIRE_KEY") + "\n"
	}()
	os.Stdout.WriteString(<-lines)

	if _, err := os.Open("/etc/hostname"); err != nil {
		os.Stdout.WriteString(err.Error() + "\n")
	}

	content, err := io.ReadAll(os.Stdin)
	if err != nil {
		panic(err)
	}

	for place, letter := range content {
		if 'a' <= letter && letter <= 'z' {
			content[place] = letter - 'a' + 'A'
		}
	}
	os.Stdout.Write(content)
	os.Stderr.WriteString("done\n")
}

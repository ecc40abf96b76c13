// Prints the Unix time in milliseconds for each line of its input. For "child", a child process reads it.
package main

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"time"
)

func main() {
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		if lines.Text() != "child" {
			fmt.Println(time.Now().UnixMilli())
			continue
		}
		child := exec.Command(os.Args[0])
		child.Stdin = strings.NewReader("now\n")
		child.Stdout = os.Stdout
		if err := child.Run(); err != nil {
			panic(err)
		}
	}
}

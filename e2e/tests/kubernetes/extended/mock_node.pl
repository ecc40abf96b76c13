# The processes of a mock node: mock_node.pl ROLE [NODE GENESIS_TIME]
# Perl without modules runs in an image that contains only the interpreter.
my ($role, $node, $genesis_time) = @ARGV;
$| = 1;

sub fail {
    my ($code, $message) = @_;
    print STDERR "$message\n";
    exit $code;
}

# Returns the word that the scenario has written for this node.
sub trigger {
    open(my $file, '<', 'data/trigger') or return 'height';
    return scalar <$file>;
}

# Serves the height at /. Any other path gives 100000 if it is the trigger, and otherwise 0.
sub serve {
    my ($af_inet, $sock_stream, $sol_socket, $so_reuseaddr) = (2, 1, 1, 2);
    socket(my $server, $af_inet, $sock_stream, 0) or die $!;
    setsockopt($server, $sol_socket, $so_reuseaddr, 1) or die $!;
    bind($server, pack('S n x12', $af_inet, 26601)) or die $!;
    listen($server, 64) or die $!;
    $SIG{PIPE} = 'IGNORE';
    local $/ = "\r\n\r\n";
    while (accept(my $client, $server)) {
        my ($path) = <$client> =~ m{^GET /(\S*)};
        my $body = $path eq '' ? time - $genesis_time : $path eq trigger() ? 100000 : 0;
        print $client "HTTP/1.0 200 OK\r\nContent-Length: ", length $body, "\r\n\r\n$body";
        close $client;
    }
}

if ($role eq 'node') {
    $SIG{TERM} = sub { $node eq 'v-1' ? fail(101, "thread 'main' panicked at src/store.rs:7:9") : exit };
    serve();
} elsif ($role eq 'signer') {
    sleep 1 until trigger() eq 'signer';
    unlink 'data/trigger';
    fail(7, 'cannot lock the keystore');
} elsif ($role eq 'store') {
    # Closing the store takes 3 s. A second SIGTERM, or an early SIGKILL, leaves it open.
    mkdir 'data/open' or fail(1, 'the store was not closed');
    my $signals = 0;
    $SIG{TERM} = sub { exit 1 if $signals++ };
    sleep 1 until $signals;
    print "closing table $_\n" for 1 .. 40;
    sleep 3;
    rmdir 'data/open';
}

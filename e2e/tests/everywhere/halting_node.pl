# A mock node that makes one block a second: halting_node.pl NODE GENESIS_TIME [new]
# The old version halts before the height in the file `data/plan`. There, v-0 exits, and the others keep answering.
my ($node, $genesis_time, $is_new) = @ARGV;
$| = 1;
$SIG{PIPE} = 'IGNORE';
my ($has_halted, $has_resumed);

sub height {
    my $height = time - $genesis_time;
    print "resumed\n" if $is_new and not $has_resumed++;
    return $height if $is_new or not open(my $file, '<', 'data/plan');
    my $halt = <$file>;
    return $height if $height < $halt;
    print "upgrade needed at $halt\n" unless $has_halted++;
    exit 2 if $node eq 'v-0';
    return $halt - 1;
}

my ($af_inet, $sock_stream, $sol_socket, $so_reuseaddr) = (2, 1, 1, 2);
socket(my $server, $af_inet, $sock_stream, 0) or die $!;
setsockopt($server, $sol_socket, $so_reuseaddr, 1) or die $!;
bind($server, pack('S n x12', $af_inet, 26601)) or die $!;
listen($server, 64) or die $!;
print $is_new ? "new version\n" : "old version\n";
$/ = "\r\n\r\n";
while (accept(my $client, $server)) {
    <$client>;
    my $body = height();
    print $client "HTTP/1.0 200 OK\r\nContent-Length: ", length $body, "\r\n\r\n$body";
    close $client;
}

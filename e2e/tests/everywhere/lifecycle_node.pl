# A mock node that makes one block a second after its genesis: lifecycle_node.pl NODE GENESIS_TIME [late|hangs]
# It takes a new identity at each start, and logs the calls of hooks.
my ($node, $genesis_time, $defect) = @ARGV;
$| = 1;
$SIG{PIPE} = 'IGNORE';
sleep if $defect eq 'late';
open(my $starts, '>>', 'data/starts') or die $!;
syswrite($starts, '.') or die $!;
my $identity = "$node-start-" . -s $starts;

my ($af_inet, $sock_stream, $sol_socket, $so_reuseaddr) = (2, 1, 1, 2);
socket(my $server, $af_inet, $sock_stream, 0) or die $!;
setsockopt($server, $sol_socket, $so_reuseaddr, 1) or die $!;
bind($server, pack('S n x12', $af_inet, 26601)) or die $!;
listen($server, 64) or die $!;
print "genesis $genesis_time\n";
sleep if $defect eq 'hangs' && -s $starts > 1;
$/ = "\r\n\r\n";
while (accept(my $client, $server)) {
    my ($call) = <$client> =~ m{^GET /(\S*)};
    my $age = time - $genesis_time;
    # The clock of `time` lags by a few milliseconds.
    print $age < -1 ? 'early ' : '', "call $call\n" if $call =~ /^(dial|send|produce)/;
    my $body = $call eq 'identity' ? qq("$identity") : $age < 0 ? 0 : $age;
    my $status = $call eq 'refuse' ? '500 Refused' : '200 OK';
    print $client "HTTP/1.0 $status\r\nContent-Length: ", length $body, "\r\n\r\n$body";
    close $client;
}

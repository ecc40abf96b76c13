# A mock node that makes five blocks a second: pruning_node.pl UPTIME_AT_GENESIS KEEP
# It keeps its newest KEEP blocks, or all from the height in `first.json` on if that is 0. Once the file `data/lose`
# exists, it also lacks block 2.
my ($genesis, $keep) = @ARGV;
open(my $config, '<', 'first.json') or die $!;
my ($first) = join('', <$config>) =~ /(\d+)/;
$SIG{PIPE} = 'IGNORE';

# The image has no modules, so this reads the fractions of a second from the kernel.
sub uptime {
    open(my $file, '<', '/proc/uptime') or die $!;
    return 0 + <$file>;
}

my ($af_inet, $sock_stream, $sol_socket, $so_reuseaddr) = (2, 1, 1, 2);
socket(my $server, $af_inet, $sock_stream, 0) or die $!;
setsockopt($server, $sol_socket, $so_reuseaddr, 1) or die $!;
bind($server, pack('S n x12', $af_inet, 26601)) or die $!;
listen($server, 64) or die $!;
$/ = "\r\n\r\n";
while (accept(my $client, $server)) {
    my ($call, $height) = <$client> =~ m{^GET /(\w+)/?(\d*)};
    my $top = int(5 * (uptime() - $genesis));
    my $lowest = $keep && $top > $keep ? $top - $keep + 1 : $first;
    my $is_missing = $call eq 'block' && ($height < $lowest || $height == 2 && -e 'data/lose');
    my $status = $is_missing ? '404 Not Found' : '200 OK';
    my $body = $call eq 'block' ? qq("block-$height") : $call eq 'lowest' ? $lowest : $top;
    print $client "HTTP/1.0 $status\r\nContent-Length: ", length $body, "\r\n\r\n$body";
    close $client;
}

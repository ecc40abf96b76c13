//! The implementation of the `Ledger` gRPC service.

use std::fmt::Display;
use std::str::FromStr;
use std::sync::Arc;

use netsplit_chain::StoredState;
use netsplit_core::ledger::{Amount, COIN, Call, Contract, ContractAction, Holding, Record};
use netsplit_core::{Address, Block, Hash, Height, Operation, TransactionBody, decode};
use netsplit_proto::ledger::{self as wire, ledger_server::Ledger};
use netsplit_store::{RocksStore, StoreError};
use tonic::{Request, Response, Result, Status};

use crate::ApiContext;
use crate::blocks::{Blocks, Located, locate, store_error};
use crate::describe::{self, Describer};
use crate::unread::Turns;

const PAGE: usize = 1000;
/// The number of transactions at which the description of a block is cut off, and the number of events after
/// which a listing of a contract's events reads no further block.
const SHOWN: usize = 100;

type Node = ApiContext<RocksStore>;

pub(crate) struct LedgerService {
    pub(crate) node: Arc<Node>,
    pub(crate) blocks: Arc<Blocks<RocksStore>>,
}

impl LedgerService {
    async fn answer<Q: Send + 'static, A: Send + 'static>(
        &self,
        request: Request<Q>,
        read: fn(&Node, Q) -> Result<A>,
    ) -> Result<Response<A>> {
        let turns = Turns::of(&request);
        let turn = turns.next().await;
        let node = self.node.clone();
        Ok(turn.answer(self.blocks.read(move |_| read(&node, request.into_inner())).await?))
    }
}

#[tonic::async_trait]
impl Ledger for LedgerService {
    async fn get_holdings(&self, request: Request<wire::Key>) -> Result<Response<wire::Holdings>> {
        self.answer(request, |node, asked| node.holdings(&parse(&asked.key)?)).await
    }

    async fn get_token(&self, request: Request<wire::Key>) -> Result<Response<wire::Token>> {
        self.answer(request, |node, asked| node.describer().token(node.one("token", &asked)?)).await
    }

    async fn list_tokens(&self, request: Request<wire::Key>) -> Result<Response<wire::Tokens>> {
        self.answer(request, |node, after| {
            Ok(wire::Tokens { tokens: node.page(&after, |token| node.describer().token(token))? })
        })
        .await
    }

    async fn get_offer(&self, request: Request<wire::Key>) -> Result<Response<wire::Offer>> {
        self.answer(request, |node, asked| node.describer().offer(node.one("open offer", &asked)?)).await
    }

    async fn list_offers(&self, request: Request<wire::Key>) -> Result<Response<wire::Offers>> {
        self.answer(request, |node, after| {
            Ok(wire::Offers { offers: node.page(&after, |offer| node.describer().offer(offer))? })
        })
        .await
    }

    async fn get_lock(&self, request: Request<wire::Key>) -> Result<Response<wire::Lock>> {
        self.answer(request, |node, asked| node.describer().lock(node.one("lock", &asked)?)).await
    }

    async fn list_locks(&self, request: Request<wire::Key>) -> Result<Response<wire::Locks>> {
        self.answer(request, |node, after| {
            Ok(wire::Locks { locks: node.page(&after, |lock| node.describer().lock(lock))? })
        })
        .await
    }

    async fn list_waiting(&self, request: Request<wire::Key>) -> Result<Response<wire::Transactions>> {
        self.answer(request, |node, asked| node.waiting(&parse(&asked.key)?)).await
    }

    async fn describe_block(&self, request: Request<wire::Key>) -> Result<Response<wire::Block>> {
        self.answer(request, |node, asked| node.described_block(parse(&asked.key)?)).await
    }

    async fn describe_transaction(&self, request: Request<wire::Key>) -> Result<Response<wire::Transaction>> {
        self.answer(request, |node, asked| node.transaction(&parse(&asked.key)?)).await
    }

    async fn list_events(&self, request: Request<wire::ListEventsRequest>) -> Result<Response<wire::Events>> {
        self.answer(request, |node, asked| {
            node.events(&parse(&asked.contract)?, asked.before_height.wrapping_sub(1))
        })
        .await
    }

    async fn query(&self, request: Request<wire::QueryRequest>) -> Result<Response<wire::Receipt>> {
        self.answer(request, |node, asked| {
            let arguments = asked.arguments.iter().map(|word| parse(word)).collect::<Result<_>>()?;
            let call =
                Call { contract: parse(&asked.contract)?, method: asked.method, arguments, send: None };
            node.try_out(
                &asked.caller.as_deref().map_or(Ok(Address::ed25519([0; 32])), parse)?,
                &Operation::Contract(ContractAction::Call(call)),
            )
        })
        .await
    }

    async fn try_out(&self, request: Request<wire::TryOutRequest>) -> Result<Response<wire::Receipt>> {
        self.answer(request, |node, asked| {
            let operation = decode("the operation", &asked.operation)
                .map_err(|error| Status::invalid_argument(error.to_string()))?;
            let signer = parse(&asked.signer)?;
            let Some(fuel) = asked.fuel else { return node.try_out(&signer, &operation) };
            let body = TransactionBody {
                chain_id: Hash::ZERO,
                nonce: 0,
                fee: asked.fee,
                gas_limit: fuel,
                action: operation.into(),
            };
            let receipt = node.chain.try_out_paying(&signer, &body, (node.about.clock)()).map_err(failed)?;
            Ok(describe::receipt(receipt, 0))
        })
        .await
    }
}

/// Parses a field of a request. A parse error becomes `INVALID_ARGUMENT`.
pub fn parse<T: FromStr<Err: Display>>(text: &str) -> Result<T> {
    text.parse().map_err(|error: T::Err| Status::invalid_argument(error.to_string()))
}

fn failed(error: impl Into<StoreError>) -> Status {
    store_error(&error.into())
}

impl Node {
    fn describer(&self) -> Describer<StoredState<'_, RocksStore>> {
        Describer(self.chain.state())
    }

    fn one<R: Record<Key: FromStr<Err: Display>>>(
        &self,
        what: &str,
        asked: &wire::Key,
    ) -> Result<(R::Key, R)> {
        let key = parse(&asked.key)?;
        let found = R::read(&self.chain.state(), &key).map_err(failed)?;
        Ok((key, found.ok_or_else(|| Status::not_found(format!("there is no {what} {:.64}", asked.key)))?))
    }

    fn page<R: Record<Key: FromStr<Err: Display>>, T>(
        &self,
        after: &wire::Key,
        show: impl Fn((R::Key, R)) -> Result<T>,
    ) -> Result<Vec<T>> {
        let after = (!after.key.is_empty()).then(|| parse(&after.key)).transpose()?;
        self.chain.records::<R>(&(), after.as_ref(), PAGE).map_err(failed)?.into_iter().map(show).collect()
    }

    fn holdings(&self, address: &Address) -> Result<wire::Holdings> {
        let coins = Amount::new(self.chain.account(address).map_err(failed)?.balance, COIN);
        let tokens = self.chain.records::<Holding>(address, None, PAGE).map_err(failed)?;
        let tokens = tokens.into_iter().map(|((_, symbol), Holding(units))| Amount { symbol, units });
        Ok(wire::Holdings {
            address: address.to_string(),
            balances: [coins]
                .into_iter()
                .chain(tokens)
                .map(|amount| self.describer().amount(amount))
                .collect::<Result<_>>()?,
            next_nonce: self
                .pool
                .next_nonce(address, self.chain.account_at_tip(address).map_err(failed)?.nonce),
            is_contract: Contract::read(&self.chain.state(), address).map_err(failed)?.is_some(),
        })
    }

    fn block(&self, height: Height) -> Result<Block> {
        let (bytes, _) = self
            .chain
            .block(height)
            .map_err(failed)?
            .ok_or_else(|| super::blocks::missing(&self.chain, height))?;
        Block::from_bytes(&bytes).map_err(|error| store_error(&error))
    }

    fn described_block(&self, height: Height) -> Result<wire::Block> {
        let block = self.block(height)?;
        let mut receipts = self.chain.receipts(height).map_err(failed)?;
        let shown = (0..).zip(&block.transactions).take(SHOWN);
        Ok(wire::Block {
            height,
            id: block.id().to_string(),
            time_ms: block.header.time_ms,
            proposer: block.header.proposer.to_string(),
            transaction_count: block.transactions.len() as u32,
            transactions: shown
                .map(|(place, signed)| self.describer().transaction(signed, height, receipts.remove(&place)))
                .collect::<Result<_>>()?,
        })
    }

    fn transaction(&self, id: &Hash) -> Result<wire::Transaction> {
        if let Some(waiting) = self.pool.get(id) {
            return self.describer().transaction(&waiting, 0, None);
        }
        let missing =
            || Status::not_found(format!("transaction {id} is neither in a kept block nor in the mempool"));
        let (height, place) = match locate(&self.chain, id)?.ok_or_else(missing)? {
            Located::Final { height, index } => (height, index),
            Located::Mined(mined) => return self.describer().transaction(&mined, 0, None),
        };
        let receipt = self.chain.receipts(height).map_err(failed)?.remove(&place);
        self.describer().transaction(
            self.block(height)?.transactions.get(place as usize).ok_or_else(missing)?,
            height,
            receipt,
        )
    }

    /// Returns the signer's transactions that are not final yet, ordered by nonce.
    fn waiting(&self, signer: &Address) -> Result<wire::Transactions> {
        let mut all = self.pool.get_many(&self.pool.ids(usize::MAX));
        all.extend(self.chain.unfinal_transactions().map_err(failed)?);
        let own = all.iter().filter(|waiting| waiting.signer() == *signer);
        let mut transactions =
            own.map(|waiting| self.describer().transaction(waiting, 0, None)).collect::<Result<Vec<_>>>()?;
        transactions.sort_by(|one, other| (one.nonce, &one.id).cmp(&(other.nonce, &other.id)));
        transactions.dedup();
        transactions.truncate(PAGE);
        Ok(wire::Transactions { transactions })
    }

    fn events(&self, contract: &Address, newest: Height) -> Result<wire::Events> {
        let mut events = Vec::new();
        for height in self.chain.event_heights(contract, newest, SHOWN).map_err(failed)? {
            let all =
                self.chain.receipts(height).map_err(failed)?.into_values().flat_map(|receipt| receipt.events);
            events.extend(
                all.rev()
                    .filter(|event| event.contract == *contract)
                    .map(|event| describe::event(&event, height)),
            );
            if events.len() >= SHOWN {
                break;
            }
        }
        Ok(wire::Events { events })
    }

    fn try_out(&self, signer: &Address, operation: &Operation) -> Result<wire::Receipt> {
        Ok(describe::receipt(self.chain.try_out(signer, operation, (self.about.clock)()).map_err(failed)?, 0))
    }
}
